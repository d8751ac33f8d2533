apiVersion: v1
kind: ConfigMap
metadata:
  name: math-7b-job
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: config
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
data:
  job.yaml: |
    apiVersion: gvm.rlhflow.dev/v1alpha1
    kind: GVMTrainingJob
    metadata:
      name: math-7b
      namespace: research
      annotations:
        gvm.rlhflow.dev/derived: dataset.maxPromptTokens algorithm.baseline algorithm.samplesPerIteration
          algorithm.promptsPerIteration algorithm.maxStaleness algorithm.updatesPerIteration
          algorithm.loss algorithm.clipLow algorithm.clipHigh rollout.concurrency evaluation.everyIterations
          storage.checkpointEveryIterations learner.learningRate learner.warmupSteps learner.adamEpsilon
          learner.gradientCheckpointing learner.microBatchTokens reward.acceptThreshold
          evaluation.metric learner.stopOnCollapse storage.size storage.accessModes runPolicy.restartAfterSilenceSeconds
        gvm.rlhflow.dev/chosen: dataset.split allocation.pilotSamples
    spec:
      model:
        path: Qwen/Qwen2.5-Math-7B
        revision: 12345e6a
        dtype: auto
        trustRemoteCode: true
        chatTemplateKwargs: {}
      dataset:
        path: RLHFlow/numia_prompt
        split: train
        promptField: prompt
        answerField: answer
        sources: []
        promptTemplate: |
          {prompt}
          Reason step by step, and put the final answer within \boxed{}.
        useChatTemplate: true
        maxPromptTokens: 1024
        shuffle: true
      reward:
        type: math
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
        name: grpo
        baseline: group
        maxIterations: 200
        promptsPerIteration: 1024
        updatesPerIteration: 16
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
        seed: 7
      allocation:
        policy: gvm_paper
        samplesPerPrompt: 8.0
        groupSize: 8
        exploration: 0.1
        pilotSamples: 4
        revisitPilotSamples: 0
        pilotReuse: auto
        minSamples: 1
        maxSamples: 64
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
        image: registry.example/rollout:1.2
        imagePullPolicy: IfNotPresent
        imagePullSecrets: []
        resources:
          requests:
            cpu: 8
            memory: 64Gi
          limits:
            nvidia.com/gpu: 2
          claims: []
        env:
        - name: HF_HOME
          value: /cache/hf
        - name: VLLM_NO_USAGE_STATS
          value: '0'
        - name: HF_TOKEN
          valueFrom:
            secretKeyRef:
              name: hub
              key: token
        envFrom:
        - configMapRef:
            name: proxy
        nodeSelector:
          gpu: h100
        tolerations:
        - key: nvidia.com/gpu
          operator: Exists
          effect: NoSchedule
        affinity:
          podAntiAffinity:
            preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 1
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    gvm.rlhflow.dev/job: math-7b
        volumes:
        - name: cache
          emptyDir:
            sizeLimit: 50Gi
        volumeMounts:
        - name: cache
          mountPath: /cache
        securityContext:
          runAsNonRoot: true
          runAsUser: 1000
          fsGroup: 1000
        priorityClassName: high
        schedulerName: volcano
        podTemplate:
          metadata:
            annotations:
              prometheus.io/scrape: 'true'
          spec:
            terminationGracePeriodSeconds: 60
            containers:
            - name: vllm
              env:
              - name: NCCL_DEBUG
                value: INFO
              volumeMounts:
              - name: run
                mountPath: /models
                subPath: models
                readOnly: true
            - name: sidecar
              image: registry.example/logs:1
        replicas: 4
        colocate: false
        maxResponseTokens: 3072
        temperature: 1.0
        topP: 1.0
        stop: []
        stopTokenIds: []
        requestTimeoutSeconds: 600.0
        requestRetries: 3
        sharedMemory: 8Gi
        engineArgs:
          gpu-memory-utilization: 0.85
          enable-prefix-caching: true
          no-enable-log-requests: false
      learner:
        imagePullSecrets: []
        resources:
          requests: {}
          limits:
            nvidia.com/gpu: 8
            memory: 512Gi
          claims: []
        env: []
        envFrom: []
        nodeSelector: {}
        tolerations:
        - key: nvidia.com/gpu
          operator: Exists
          effect: NoSchedule
        affinity:
          podAntiAffinity:
            preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 1
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    gvm.rlhflow.dev/job: math-7b
        volumes: []
        volumeMounts: []
        securityContext: {}
        podTemplate:
          spec:
            containers:
            - name: learner
              securityContext:
                capabilities:
                  add:
                  - IPC_LOCK
        replicas: 2
        processesPerNode: 8
        zeroStage: 3
        learningRate: 1.0e-06
        stopOnCollapse: true
        warmupSteps: 10
        learningRateSchedule: constant
        weightDecay: 0.01
        adamBetas:
        - 0.9
        - 0.999
        adamEpsilon: 1.0e-15
        maxGradNorm: 1.0
        microBatchTokens: 16384
        gradientCheckpointing: true
        offload: all
        deepspeed: {}
        sharedMemory: 64Gi
        collectiveTimeoutSeconds: 1800.0
        reportTo: []
      allocator:
        imagePullSecrets: []
        resources:
          requests:
            cpu: 500m
            memory: 1Gi
          limits: {}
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
        backend: nccl
        medium: Disk
        timeoutSeconds: 600.0
        paritySamples: 4
      evaluation:
        beforeTraining: true
        datasets:
        - path: HuggingFaceH4/MATH-500
          split: test
          promptField: prompt
          answerField: answer
          name: math500
          rewards: []
          samples: 1
          passAt: []
          temperature: 0.0
          topP: 1.0
          maxResponseTokens: 4096
        metric: accuracy
      storage:
        existingClaim: shared-runs
        size: 128Gi
        accessModes:
        - ReadWriteMany
        claimRetentionPolicy: Retain
        volume: {}
        keepLast: 2
        keepBest: true
        saveSamples: true
      runPolicy:
        backoffLimit: 5
        startupDeadlineSeconds: 1800
        restartAfterSilenceSeconds: 600
        cleanupPolicy: Running
      suspend: false
---
apiVersion: v1
kind: Secret
metadata:
  name: math-7b-allocator-token
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
type: Opaque
stringData:
  token: <generated>
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: math-7b-rollout
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: rollout
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: math-7b
      app.kubernetes.io/component: rollout
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: math-7b
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: math-7b
          app.kubernetes.io/component: learner
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: math-7b
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: math-7b
          app.kubernetes.io/component: rollout
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: math-7b
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: math-7b
          app.kubernetes.io/component: learner
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: math-7b
    ports:
    - protocol: TCP
      port: 8000
    - protocol: TCP
      port: 15008
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: math-7b-allocator
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: math-7b
      app.kubernetes.io/component: allocator
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: math-7b
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: math-7b
          app.kubernetes.io/component: learner
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: math-7b
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: math-7b
          app.kubernetes.io/component: rollout
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: math-7b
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
  name: math-7b-learner
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: learner
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: math-7b
      app.kubernetes.io/component: learner
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: math-7b
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: math-7b
          app.kubernetes.io/component: learner
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: math-7b
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: gvm
          app.kubernetes.io/instance: math-7b
          app.kubernetes.io/component: rollout
          app.kubernetes.io/managed-by: gvm-operator
          gvm.rlhflow.dev/job: math-7b
---
apiVersion: v1
kind: Service
metadata:
  name: math-7b-allocator
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
spec:
  selector:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
  ports:
  - name: http
    port: 8000
    targetPort: 8000
---
apiVersion: v1
kind: Service
metadata:
  name: math-7b-rollout
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: rollout
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
spec:
  selector:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: rollout
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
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
  name: math-7b-learner
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: learner
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
spec:
  selector:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: learner
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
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
  name: math-7b-allocator
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: allocator
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
spec:
  replicas: 1
  strategy:
    type: Recreate
  progressDeadlineSeconds: 2400
  selector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: math-7b
      app.kubernetes.io/component: allocator
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: math-7b
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: allocator
      labels:
        app.kubernetes.io/name: gvm
        app.kubernetes.io/instance: math-7b
        app.kubernetes.io/component: allocator
        app.kubernetes.io/managed-by: gvm-operator
        gvm.rlhflow.dev/job: math-7b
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
          value: /gvm/run/math-7b
        - name: GVM_HOST
          value: 0.0.0.0
        - name: GVM_PORT
          value: '8000'
        - name: GVM_NAMESPACE
          value: research
        - name: GVM_ALLOCATOR_TOKEN
          valueFrom:
            secretKeyRef:
              name: math-7b-allocator-token
              key: token
        resources:
          requests:
            cpu: 500m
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
          claimName: shared-runs
      - name: tmp
        emptyDir: {}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: math-7b-rollout
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: rollout
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
spec:
  replicas: 4
  strategy:
    type: Recreate
  progressDeadlineSeconds: 2400
  selector:
    matchLabels:
      app.kubernetes.io/name: gvm
      app.kubernetes.io/instance: math-7b
      app.kubernetes.io/component: rollout
      app.kubernetes.io/managed-by: gvm-operator
      gvm.rlhflow.dev/job: math-7b
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: vllm
        prometheus.io/scrape: 'true'
      labels:
        app.kubernetes.io/name: gvm
        app.kubernetes.io/instance: math-7b
        app.kubernetes.io/component: rollout
        app.kubernetes.io/managed-by: gvm-operator
        gvm.rlhflow.dev/job: math-7b
    spec:
      containers:
      - name: vllm
        image: registry.example/rollout:1.2
        command:
        - python
        - -m
        - gvm_vllm.serve
        - --model
        - Qwen/Qwen2.5-Math-7B
        - --served-model-name
        - policy
        - --host
        - $(GVM_HOST)
        - --port
        - $(GVM_PORT)
        - --dtype
        - bfloat16
        - --max-model-len
        - '5120'
        - --seed
        - '7'
        - --weight-transfer-config
        - '{"backend": "nccl"}'
        - --tensor-parallel-size
        - '2'
        - --language-model-only
        - --scheduling-policy
        - priority
        - --uvicorn-log-level
        - warning
        - --gpu-memory-utilization
        - '0.85'
        - --trust-remote-code
        - --revision
        - 12345e6a
        - --enable-prefix-caching
        - --enable-log-requests
        - --middleware
        - gvm_vllm.samples_endpoint.SamplesEndpoint
        - --middleware
        - gvm_vllm.prefetch.PrefetchEndpoint
        - --middleware
        - gvm_vllm.shutdown.LimitedShutdown
        env:
        - name: VLLM_SERVER_DEV_MODE
          value: '1'
        - name: GVM_HOST
          value: 0.0.0.0
        - name: GVM_PORT
          value: '8000'
        - name: VLLM_HOST_IP
          value: 127.0.0.1
        - name: GLOO_SOCKET_IFNAME
          value: lo
        - name: GVM_ALLOCATOR_URL
          value: http://math-7b-allocator.research.svc:8000
        - name: VLLM_USE_FLASHINFER_SAMPLER
          value: '0'
        - name: GVM_ALLOCATOR_TOKEN
          valueFrom:
            secretKeyRef:
              name: math-7b-allocator-token
              key: token
        - name: GVM_GPU_IMAGE
          value: registry.example/rollout:1.2
        - name: HF_HOME
          value: /cache/hf
        - name: VLLM_NO_USAGE_STATS
          value: '0'
        - name: HF_TOKEN
          valueFrom:
            secretKeyRef:
              name: hub
              key: token
        - name: NCCL_DEBUG
          value: INFO
        envFrom:
        - configMapRef:
            name: proxy
        imagePullPolicy: IfNotPresent
        resources:
          requests:
            cpu: 8
            memory: 64Gi
          limits:
            nvidia.com/gpu: 2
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
        - name: cache
          mountPath: /cache
        - name: run
          mountPath: /models
          subPath: models
          readOnly: true
      - name: sidecar
        image: registry.example/logs:1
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
          claimName: shared-runs
      - name: tmp
        emptyDir: {}
      - name: shm
        emptyDir:
          medium: Memory
          sizeLimit: 8Gi
      - name: cache
        emptyDir:
          sizeLimit: 50Gi
      nodeSelector:
        gpu: h100
      tolerations:
      - key: nvidia.com/gpu
        operator: Exists
        effect: NoSchedule
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 1
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  gvm.rlhflow.dev/job: math-7b
      priorityClassName: high
      schedulerName: volcano
      terminationGracePeriodSeconds: 60
---
apiVersion: batch/v1
kind: Job
metadata:
  name: math-7b-learner-0
  namespace: research
  labels:
    app.kubernetes.io/name: gvm
    app.kubernetes.io/instance: math-7b
    app.kubernetes.io/component: learner
    app.kubernetes.io/managed-by: gvm-operator
    gvm.rlhflow.dev/job: math-7b
    gvm.rlhflow.dev/attempt: '0'
spec:
  completionMode: Indexed
  completions: 2
  parallelism: 2
  backoffLimit: 0
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: learner
        karpenter.sh/do-not-disrupt: 'true'
        cluster-autoscaler.kubernetes.io/safe-to-evict: 'false'
      labels:
        app.kubernetes.io/name: gvm
        app.kubernetes.io/instance: math-7b
        app.kubernetes.io/component: learner
        app.kubernetes.io/managed-by: gvm-operator
        gvm.rlhflow.dev/job: math-7b
        gvm.rlhflow.dev/attempt: '0'
    spec:
      containers:
      - name: learner
        image: gvm-cuda:VERSION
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
          value: /gvm/run/math-7b/logs
        - name: GVM_CACHE_DIR
          value: /gvm/run/.cache
        - name: GVM_JOB_FILE
          value: /gvm/job/job.yaml
        - name: GVM_RUN_DIR
          value: /gvm/run/math-7b
        - name: GVM_ALLOCATOR_URL
          value: http://math-7b-allocator.research.svc:8000
        - name: GVM_ROLLOUT_URLS
          value: dns+http://math-7b-rollout.research.svc:8000
        - name: GVM_WEIGHTS_HOST
          value: math-7b-learner-0-0.math-7b-learner.research.svc
        - name: GVM_WEIGHTS_PORT
          value: '8001'
        - name: GVM_RENDEZVOUS_HOST
          value: math-7b-learner-0-0.math-7b-learner.research.svc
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
              name: math-7b-allocator-token
              key: token
        - name: GVM_LEARNER_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        - name: GVM_GPU_IMAGE
          value: gvm-cuda:VERSION
        resources:
          limits:
            nvidia.com/gpu: 8
            memory: 512Gi
        ports:
        - name: http
          containerPort: 8000
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
            add:
            - IPC_LOCK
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
          claimName: shared-runs
      - name: tmp
        emptyDir: {}
      - name: job
        configMap:
          name: math-7b-job
      - name: shm
        emptyDir:
          medium: Memory
          sizeLimit: 64Gi
      tolerations:
      - key: nvidia.com/gpu
        operator: Exists
        effect: NoSchedule
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 1
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  gvm.rlhflow.dev/job: math-7b
      restartPolicy: Never
      terminationGracePeriodSeconds: 120
      subdomain: math-7b-learner
