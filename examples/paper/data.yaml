# The data of the paper's jobs in a cluster: a claim that they all read, and a Job that fills it in minutes.
# Put your own trainer image in; the node needs the network. kubectl apply -n research -f examples/paper/data.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: paper-data
spec:
  accessModes: [ReadWriteMany]              # ReadWriteOnce is enough for one job at a time
  resources:
    requests: {storage: 5Gi}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: paper-data
spec:
  backoffLimit: 2
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsUser: 1000
        runAsGroup: 1000
        runAsNonRoot: true
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: prepare
        image: registry.example.com/team/gvm-trainer:0.15.0
        command: [python, examples/paper/prepare.py]   # into data/paper of /opt/gvm, where jobs read it
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
        resources:
          requests: {cpu: 1, memory: 8Gi}
        volumeMounts:
        - {name: data, mountPath: /opt/gvm/data}
        - {name: tmp, mountPath: /tmp}
      volumes:
      - name: data
        persistentVolumeClaim: {claimName: paper-data}
      - name: tmp
        emptyDir: {}
