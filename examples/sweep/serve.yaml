# Serves the model that `gvm export JOB pvc://my-model/model` has written, with vLLM's OpenAI API.
# As it is, it runs on CPUs. The comments say what to change for a GPU.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: my-model
spec:
  replicas: 1                              # more need a claim with ReadWriteMany, unless they share a node
  strategy: {type: Recreate}               # a second pod could not attach a ReadWriteOnce volume
  selector:
    matchLabels: {app.kubernetes.io/name: my-model}
  template:
    metadata:
      labels: {app.kubernetes.io/name: my-model}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false            # a Service named vllm would set VLLM_PORT
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: vllm
        image: gvm-rollout                 # GPU: gvm-cuda
        command: [python, -m, vllm.entrypoints.launchers.api_server.entry]
        args:
        - --model=/models/model
        - --served-model-name=my-model
        - --host=0.0.0.0
        - --dtype=float32                  # GPU: remove this line and the next
        - --enforce-eager
        env:
        - {name: VLLM_NO_USAGE_STATS, value: "1"}
        - {name: VLLM_CPU_KVCACHE_SPACE, value: "1"}
        - {name: VLLM_CPU_OMP_THREADS_BIND, value: nobind}
        - {name: OMP_NUM_THREADS, value: "1"}
        ports:
        - {name: http, containerPort: 8000}
        readinessProbe:
          httpGet: {path: /health, port: http}
        resources:                         # GPU: add nvidia.com/gpu: 1 to the limits, and memory for your model
          requests: {cpu: 100m, memory: 2Gi}
          limits: {memory: 4Gi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: models, mountPath: /models, readOnly: true}
        - {name: shm, mountPath: /dev/shm}
      volumes:
      - name: models
        persistentVolumeClaim: {claimName: my-model, readOnly: true}
      - name: shm
        emptyDir: {medium: Memory}
---
apiVersion: v1
kind: Service
metadata:
  name: my-model
spec:
  selector: {app.kubernetes.io/name: my-model}
  ports:
  - {name: http, port: 8000, targetPort: http}
