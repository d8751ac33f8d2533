apiVersion: v1
kind: ConfigMap
metadata:
  name: arithmetic-job
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: config
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
data:
  job.yaml: |
    apiVersion: gvm.rlhflow.dev/v1alpha1
    kind: GVMTrainingJob
    metadata:
      name: arithmetic
      namespace: default
      annotations:
        gvm.rlhflow.dev/derived: algorithm.samplesPerIteration algorithm.maxStaleness
          algorithm.loss algorithm.clipLow algorithm.clipHigh rollout.concurrency learner.processesPerNode
          learner.warmupSteps learner.adamEpsilon learner.gradientCheckpointing reward.acceptThreshold
          evaluation.metric learner.stopOnCollapse storage.size runPolicy.restartAfterSilenceSeconds
        gvm.rlhflow.dev/chosen: rollout.replicas learner.zeroStage storage.claimRetentionPolicy
    spec:
      model:
        path: examples/arithmetic/policy
        dtype: float32
        trustRemoteCode: false
        chatTemplateKwargs: {}
      dataset:
        path: examples/arithmetic/train.jsonl
        split: train
        promptField: prompt
        answerField: answer
        idField: id
        sources: []
        promptTemplate: '{prompt}'
        useChatTemplate: true
        maxPromptTokens: 32
        shuffle: true
      reward:
        type: exact
        pattern: '#(\d+)$'
        arguments: {}
        headers: {}
        retries: 3
        parts: []
        skipSpecialTokens: true
        requireFinished: false
        acceptThreshold: 1.0
        timeoutSeconds: 5.0
        workers: 2
        workerMemoryGib: 4.0
      algorithm:
        name: raftpp
        baseline: group
        maxIterations: 20
        promptsPerIteration: 1024
        updatesPerIteration: 4
        weights: prompt_mean
        maskTruncated: false
        loss: clip
        clipLow: 0.2
        clipHigh: 0.2
        dualClip: 3.0
        cispoCap: 5.0
        klCoefficient: 0.0
        replay:
          maxAge: 32
        oldLogprobs: rollout
        importanceCap: 2.0
        maxStaleness: 0
        seed: 0
      allocation:
        policy: gvm_auto
        samplesPerPrompt: 0.125
        groupSize: 8
        exploration: 0.1
        pilotSamples: 4
        revisitPilotSamples: 0
        pilotReuse: auto
        minSamples: 1
        maxSamples: 8
        alpha: 0.001
        beta: 2.0
        prior:
          source: predicted
          accepted: 1.0
          rejected: 1.0
        discount: 0.98
        memory: 2.0
        gradNorm:
          parameters: embeddings
          source: lagged
          smoothing: 0.5
        measureVariance: true
        parity: none
      rollout:
        imagePullSecrets: []
        resources:
          requests:
            cpu: 500m
            memory: 2Gi
          limits:
            memory: 4Gi
          claims: []
        env:
        - name: OMP_NUM_THREADS
          value: '1'
        envFrom: []
        nodeSelector: {}
        tolerations: []
        affinity: {}
        volumes: []
        volumeMounts: []
        securityContext: {}
        podTemplate: {}
        replicas: 1
        colocate: false
        maxResponseTokens: 80
        temperature: 1.0
        topP: 1.0
        stop: []
        stopTokenIds: []
        requestTimeoutSeconds: 600.0
        requestRetries: 3
        sharedMemory: 8Gi
        engineArgs: {}
      learner:
        imagePullSecrets: []
        resources:
          requests:
            cpu: 500m
            memory: 2Gi
          limits:
            memory: 3Gi
          claims: []
        env: []
        envFrom: []
        nodeSelector: {}
        tolerations: []
        affinity: {}
        volumes: []
        volumeMounts: []
        securityContext: {}
        podTemplate: {}
        replicas: 1
        processesPerNode: 1
        zeroStage: 2
        learningRate: 0.0002
        stopOnCollapse: true
        warmupSteps: 0
        learningRateSchedule: constant
        weightDecay: 0.01
        adamBetas:
        - 0.9
        - 0.999
        adamEpsilon: 1.0e-08
        maxGradNorm: 1.0
        microBatchTokens: 8192
        gradientCheckpointing: false
        offload: none
        deepspeed: {}
        sharedMemory: 8Gi
        collectiveTimeoutSeconds: 1800.0
        reportTo: []
      allocator:
        imagePullSecrets: []
        resources:
          requests:
            cpu: 100m
            memory: 256Mi
          limits:
            memory: 1Gi
          claims: []
        env: []
        envFrom: []
        nodeSelector: {}
        tolerations: []
        affinity: {}
        volumes: []
        volumeMounts: []
        securityContext: {}
        podTemplate: {}
        requestTimeoutSeconds: 60.0
      weightSync:
        backend: http
        medium: Disk
        timeoutSeconds: 600.0
        paritySamples: 4
      evaluation:
        everyIterations: 5
        beforeTraining: true
        datasets:
        - path: examples/arithmetic/eval.jsonl
          split: train
          promptField: prompt
          answerField: answer
          idField: id
          name: heldout
          rewards: []
          samples: 2
          passAt: []
          temperature: 1.0
          topP: 1.0
        metric: accuracy
      storage:
        size: 100Gi
        accessModes:
        - ReadWriteOnce
        claimRetentionPolicy: Retain
        volume: {}
        checkpointEveryIterations: 5
        keepLast: 2
        keepBest: true
        saveSamples: true
      runPolicy:
        backoffLimit: 3
        startupDeadlineSeconds: 1800
        restartAfterSilenceSeconds: 600
        cleanupPolicy: Running
      suspend: false
---
apiVersion: v1
kind: Secret
metadata:
  name: arithmetic-allocator-token
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
type: Opaque
stringData:
  token: <generated>
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: arithmetic-run
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/component: storage
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
  annotations:
    gvm.rlhflow.dev/reader: '{"allocator": {"resources": {"requests": {"cpu": "100m",
      "memory": "256Mi"}, "limits": {"memory": "1Gi"}}, "image": "gvm-allocator:VERSION"}}'
spec:
  accessModes:
  - ReadWriteOnce
  resources:
    requests:
      storage: 100Gi
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: arithmetic-rollout
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: rollout
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: arithmetic
      app.kubernetes.io/component: rollout
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: arithmetic
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: arithmetic
          app.kubernetes.io/component: learner
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: arithmetic
    ports:
    - protocol: TCP
      port: 8000
    - protocol: TCP
      port: 15008
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: arithmetic
          app.kubernetes.io/component: rollout
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: arithmetic
    ports:
    - protocol: TCP
      port: 8001
    - protocol: TCP
      port: 15008
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: arithmetic-allocator
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: arithmetic
      app.kubernetes.io/component: allocator
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: arithmetic
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: arithmetic
          app.kubernetes.io/component: learner
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: arithmetic
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: arithmetic
          app.kubernetes.io/component: rollout
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: arithmetic
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: gvm-system
      podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm-operator
    ports:
    - protocol: TCP
      port: 8000
    - protocol: TCP
      port: 15008
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: arithmetic-learner
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: learner
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: arithmetic
      app.kubernetes.io/component: learner
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: arithmetic
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: arithmetic
          app.kubernetes.io/component: learner
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: arithmetic
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: arithmetic
          app.kubernetes.io/component: rollout
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: arithmetic
    ports:
    - protocol: TCP
      port: 8001
    - protocol: TCP
      port: 15008
---
apiVersion: v1
kind: Service
metadata:
  name: arithmetic-allocator
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
spec:
  selector:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
  ports:
  - name: http
    port: 8000
    targetPort: 8000
---
apiVersion: v1
kind: Service
metadata:
  name: arithmetic-rollout
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: rollout
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
spec:
  selector:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: rollout
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
  ports:
  - name: http
    port: 8000
    targetPort: 8000
    appProtocol: tcp
  clusterIP: None
  publishNotReadyAddresses: false
---
apiVersion: v1
kind: Service
metadata:
  name: arithmetic-learner
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: learner
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
spec:
  selector:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: learner
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
  ports:
  - name: rendezvous
    port: 29500
    targetPort: 29500
    appProtocol: tcp
  - name: weights
    port: 8001
    targetPort: 8001
    appProtocol: tcp
  clusterIP: None
  publishNotReadyAddresses: true
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: arithmetic-allocator
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
spec:
  replicas: 1
  strategy:
    type: Recreate
  progressDeadlineSeconds: 2400
  selector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: arithmetic
      app.kubernetes.io/component: allocator
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: arithmetic
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: allocator
      labels:
        app.kubernetes.io/name: gvm
        app.kubernetes.io/instance: arithmetic
        app.kubernetes.io/component: allocator
        app.kubernetes.io/managed-by: gvm-operator
        gvm.rlhflow.dev/job: arithmetic
    spec:
      containers:
      - name: allocator
        image: gvm-allocator:VERSION
        command:
        - python
        - -m
        - gvm_allocator
        env:
        - name: GVM_RUN_DIR
          value: /gvm/run/arithmetic
        - name: GVM_HOST
          value: 0.0.0.0
        - name: GVM_PORT
          value: '8000'
        - name: GVM_NAMESPACE
          value: default
        - name: GVM_ALLOCATOR_TOKEN
          valueFrom:
            secretKeyRef:
              name: arithmetic-allocator-token
              key: token
        resources:
          requests:
            cpu: 100m
            memory: 256Mi
          limits:
            memory: 1Gi
        ports:
        - name: http
          containerPort: 8000
        startupProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 360
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
        livenessProbe:
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 20
          timeoutSeconds: 20
          failureThreshold: 6
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - name: tmp
          mountPath: /tmp
        - name: run
          mountPath: /gvm/run
      automountServiceAccountToken: false
      shareProcessNamespace: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
      volumes:
      - name: run
        persistentVolumeClaim:
          claimName: arithmetic-run
      - name: tmp
        emptyDir: {}
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                gvm.rlhflow.dev/job: arithmetic
              matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values:
                - learner
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: arithmetic-rollout
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: rollout
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
spec:
  replicas: 1
  strategy:
    type: Recreate
  progressDeadlineSeconds: 2400
  selector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: arithmetic
      app.kubernetes.io/component: rollout
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: arithmetic
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: vllm
      labels:
        app.kubernetes.io/name: gvm
        app.kubernetes.io/instance: arithmetic
        app.kubernetes.io/component: rollout
        app.kubernetes.io/managed-by: gvm-operator
        gvm.rlhflow.dev/job: arithmetic
    spec:
      containers:
      - name: vllm
        image: gvm-rollout:VERSION
        command:
        - python
        - -m
        - gvm_vllm.serve
        - --model
        - examples/arithmetic/policy
        - --served-model-name
        - policy
        - --host
        - $(GVM_HOST)
        - --port
        - $(GVM_PORT)
        - --dtype
        - float32
        - --max-model-len
        - '112'
        - --max-num-seqs
        - '260'
        - --seed
        - '0'
        - --weight-transfer-config
        - '{"backend": "gvm_http"}'
        - --tensor-parallel-size
        - '1'
        - --language-model-only
        - --scheduling-policy
        - priority
        - --uvicorn-log-level
        - warning
        - --enforce-eager
        - --block-size
        - '32'
        - --distributed-executor-backend
        - vllm.v1.executor.uniproc_executor.UniProcExecutor
        - --no-enable-chunked-prefill
        - --max-num-batched-tokens
        - '8192'
        - --middleware
        - gvm_vllm.samples_endpoint.SamplesEndpoint
        - --middleware
        - gvm_vllm.prefetch.PrefetchEndpoint
        - --middleware
        - gvm_vllm.shutdown.LimitedShutdown
        env:
        - name: VLLM_SERVER_DEV_MODE
          value: '1'
        - name: VLLM_NO_USAGE_STATS
          value: '1'
        - name: GVM_HOST
          value: 0.0.0.0
        - name: GVM_PORT
          value: '8000'
        - name: VLLM_HOST_IP
          value: 127.0.0.1
        - name: GLOO_SOCKET_IFNAME
          value: lo
        - name: NCCL_SOCKET_IFNAME
          value: lo
        - name: GVM_ALLOCATOR_URL
          value: http://arithmetic-allocator.default.svc:8000
        - name: VLLM_CPU_KVCACHE_SPACE
          value: '1'
        - name: VLLM_CPU_OMP_THREADS_BIND
          value: nobind
        - name: OMP_WAIT_POLICY
          value: PASSIVE
        - name: TORCH_COMPILE_DISABLE
          value: '1'
        - name: THP_MEM_ALLOC_ENABLE
          value: '1'
        - name: GVM_ALLOCATOR_TOKEN
          valueFrom:
            secretKeyRef:
              name: arithmetic-allocator-token
              key: token
        - name: OMP_NUM_THREADS
          value: '1'
        resources:
          requests:
            cpu: 500m
            memory: 2Gi
          limits:
            memory: 4Gi
        ports:
        - name: http
          containerPort: 8000
        startupProbe:
          httpGet:
            path: /health
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 360
        readinessProbe:
          httpGet:
            path: /health
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
        livenessProbe:
          httpGet:
            path: /health?engine=true
            port: http
          periodSeconds: 20
          timeoutSeconds: 20
          failureThreshold: 36
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - name: tmp
          mountPath: /tmp
        - name: shm
          mountPath: /dev/shm
      automountServiceAccountToken: false
      shareProcessNamespace: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
      volumes:
      - name: tmp
        emptyDir: {}
      - name: shm
        emptyDir:
          medium: Memory
          sizeLimit: 8Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: arithmetic-learner-0
  namespace: default
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: arithmetic
    app.kubernetes.io/component: learner
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: arithmetic
    gvm.rlhflow.dev/attempt: '0'
spec:
  completionMode: Indexed
  completions: 1
  parallelism: 1
  backoffLimit: 0
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: learner
        karpenter.sh/do-not-disrupt: 'true'
        cluster-autoscaler.kubernetes.io/safe-to-evict: 'false'
      labels:
        app.kubernetes.io/name: gvm
        app.kubernetes.io/instance: arithmetic
        app.kubernetes.io/component: learner
        app.kubernetes.io/managed-by: gvm-operator
        gvm.rlhflow.dev/job: arithmetic
        gvm.rlhflow.dev/attempt: '0'
    spec:
      containers:
      - name: learner
        image: gvm-trainer:VERSION
        command:
        - python
        - -c
        - |
          import importlib.metadata, os, pathlib, runpy, sys
          if (own := importlib.metadata.version('gvm-operator')) != 'VERSION':
              message = 'InvalidInput: spec.learner.image: has gvm ' + own + '; build it again on the image of VERSION'
              pathlib.Path(os.environ['GVM_TERMINATION_LOG']).write_text(message)
              sys.exit(message)
          runpy.run_module('gvm_trainer.launch', run_name='__main__', alter_sys=True)
        env:
        - name: GVM_LOG_DIR
          value: /gvm/run/arithmetic/logs
        - name: GVM_CACHE_DIR
          value: /gvm/run/.cache
        - name: GVM_JOB_FILE
          value: /gvm/job/job.yaml
        - name: GVM_RUN_DIR
          value: /gvm/run/arithmetic
        - name: GVM_ALLOCATOR_URL
          value: http://arithmetic-allocator.default.svc:8000
        - name: GVM_ROLLOUT_URLS
          value: dns+http://arithmetic-rollout.default.svc:8000
        - name: GVM_WEIGHTS_HOST
          value: arithmetic-learner-0-0.arithmetic-learner.default.svc
        - name: GVM_WEIGHTS_PORT
          value: '8001'
        - name: GVM_RENDEZVOUS_HOST
          value: arithmetic-learner-0-0.arithmetic-learner.default.svc
        - name: GVM_RENDEZVOUS_PORT
          value: '29500'
        - name: GVM_TERMINATION_LOG
          value: /dev/termination-log
        - name: GVM_HOST
          value: 0.0.0.0
        - name: GVM_PORT
          value: '8000'
        - name: GVM_ALLOCATOR_TOKEN
          valueFrom:
            secretKeyRef:
              name: arithmetic-allocator-token
              key: token
        - name: GVM_LEARNER_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        resources:
          requests:
            cpu: 500m
            memory: 2Gi
          limits:
            memory: 3Gi
        ports:
        - name: http
          containerPort: 8000
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - name: tmp
          mountPath: /tmp
        - name: run
          mountPath: /gvm/run
        - name: job
          mountPath: /gvm/job
          readOnly: true
        - name: shm
          mountPath: /dev/shm
      automountServiceAccountToken: false
      shareProcessNamespace: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
      volumes:
      - name: run
        persistentVolumeClaim:
          claimName: arithmetic-run
      - name: tmp
        emptyDir: {}
      - name: job
        configMap:
          name: arithmetic-job
      - name: shm
        emptyDir:
          medium: Memory
          sizeLimit: 8Gi
      restartPolicy: Never
      terminationGracePeriodSeconds: 120
      subdomain: arithmetic-learner
      hostname: arithmetic-learner-0-0
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                gvm.rlhflow.dev/job: arithmetic
              matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values:
                - learner
                - allocator
