apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: gvmtrainingjobs.gvm.rlhflow.dev
spec:
  group: gvm.rlhflow.dev
  scope: Namespaced
  names:
    kind: GVMTrainingJob
    listKind: GVMTrainingJobList
    plural: gvmtrainingjobs
    singular: gvmtrainingjob
    shortNames:
    - gvmjob
    - gvmjobs
    categories:
    - all
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
      scale:
        specReplicasPath: .spec.rollout.replicas
        statusReplicasPath: .status.replicas
        labelSelectorPath: .status.selector
    additionalPrinterColumns:
    - name: Phase
      type: string
      jsonPath: .status.phase
    - name: Finding
      type: string
      jsonPath: .status.conditions[?(@.type=="Learning")].reason
    - name: Iteration
      type: string
      jsonPath: .status.progress.summary
    - name: Accuracy
      type: number
      jsonPath: .status.progress.accuracy
    - name: Reward
      type: number
      jsonPath: .status.progress.evalReward.mean
    - name: Accept
      type: number
      jsonPath: .status.progress.acceptRate
    - name: Rollout
      type: string
      jsonPath: .status.roles[?(@.name=="rollout")].summary
    - name: Learner
      type: string
      jsonPath: .status.roles[?(@.name=="learner")].summary
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Restarts
      type: integer
      jsonPath: .status.restarts
      priority: 1
    - name: Message
      type: string
      jsonPath: .status.message
      priority: 1
    schema:
      openAPIV3Schema:
        type: object
        description: 'One training run: vLLM servers, an allocator and a torchrun learner.'
        required:
        - spec
        properties:
          spec:
            type: object
            description: What to train, and how and where to run it.
            properties:
              model:
                type: object
                description: The model to train.
                properties:
                  path:
                    type: string
                    description: 'Hugging Face hub ID, or a directory that both the servers and the learner can read. If it contains a PEFT adapter, training starts from that adapter and the model that
                      it names. In a cluster, job://NAME is the model of another job of the namespace: its best if it has one, unless you add /best, /final or /ITERATION.'
                    minLength: 1
                    maxLength: 4096
                  revision:
                    type: string
                    description: 'Branch, tag or commit of a hub model. Pin a commit to make runs repeatable. Unset: the default branch.'
                    maxLength: 253
                  dtype:
                    type: string
                    description: 'Number format for sampling and training. auto: bfloat16 on GPUs, float32 on CPUs.'
                    enum:
                    - float32
                    - bfloat16
                    - auto
                  trustRemoteCode:
                    type: boolean
                    description: Run Python code from the model's repository, in the servers and the learner. Only some models need it. Read that code and pin `revision` before turning this on.
                  chatTemplate:
                    type: string
                    description: 'Jinja chat template to use instead of the tokenizer''s own. Unset: the tokenizer''s template.'
                    maxLength: 65536
                  chatTemplateKwargs:
                    type: object
                    description: 'Variables for the chat template, e.g. {enable_thinking: false} for Qwen3. A column chat_template_kwargs overrides them for its row.'
                    maxProperties: 32
                    x-kubernetes-preserve-unknown-fields: true
                  responseTemplate:
                    type: object
                    description: 'How tool calls are read from a response, as a `response_template` of transformers. Unset: the tokenizer''s own, or the one that TRL has for its chat template. Only used
                      with `environment`.'
                    x-kubernetes-preserve-unknown-fields: true
                  processorKwargs:
                    type: object
                    description: 'Settings of the image processor in learner and servers, e.g. {do_image_splitting: false} for SmolVLM. Unset: the model''s own.'
                    x-kubernetes-preserve-unknown-fields: true
                  lora:
                    type: object
                    description: 'Train a low-rank adapter (LoRA) instead of all weights; `{}` uses the defaults below. It needs less memory, and servers download megabytes instead of gigabytes at each
                      weight sync. It needs a higher learning rate. Unset: all weights are trained.'
                    properties:
                      rank:
                        type: integer
                        description: Rank of the adapter's matrices. A higher rank can learn more, but needs more memory.
                        minimum: 1
                        maximum: 4096
                      alpha:
                        type: integer
                        description: 'Scale of the adapter: its output is multiplied by alpha / rank.'
                        minimum: 1
                      targetModules:
                        type: array
                        description: 'Names of the linear layers to adapt, e.g. [q_proj, v_proj]. Empty: all except the output layer.'
                        maxItems: 64
                        items:
                          type: string
                          maxLength: 253
                        x-kubernetes-list-type: atomic
                      serving:
                        type: string
                        description: 'How the servers use the adapter. merged: they add it to their weights, for which they read the model again at each weight sync; sampling is as fast as without an adapter.
                          adapter: with vLLM''s LoRA support, so weight syncs take almost no time but sampling is slower. It is meant for large models on GPUs, and not for mixtures of experts.'
                        enum:
                        - merged
                        - adapter
                      export:
                        type: string
                        description: 'Format of checkpoints/final and of the `model` folder in checkpoints. merged: a complete Hugging Face model that includes the adapter. adapter: only the adapter, as
                          PEFT writes it.'
                        enum:
                        - merged
                        - adapter
                    x-kubernetes-validations:
                    - rule: '!((has(self.serving)&&self.serving==''adapter'')&&512.0<double((has(self.rank)?self.rank:16)))'
                      message: 'rank is more than the 512 that vLLM supports with serving adapter; lower it, or set serving: merged'
                  chatTemplateArgs:
                    type: object
                    description: Retired.
                    x-kubernetes-preserve-unknown-fields: true
                required:
                - path
                x-kubernetes-validations:
                - rule: '!(has(self.path)&&self.path.matches("^job:")&&!(self.path.matches("^job://([a-z][-a-z0-9]*)(/(best|final|[0-9]+))?/?$")))'
                  message: path does not name a job's model; write job://NAME, or add /best, /final or /ITERATION
              dataset:
                type: object
                description: Training prompts and their answers.
                properties:
                  path:
                    type: string
                    description: A .jsonl, .json, .parquet, .csv or .tsv file, also compressed (.gz), a directory of such files or one that `datasets` saved, or the hub ID of a Hugging Face data set. Required
                      unless there are `sources`.
                    maxLength: 4096
                  config:
                    type: string
                    description: 'Configuration of a hub data set, the `name` argument of `load_dataset`. Unset: the default configuration.'
                    maxLength: 253
                  split:
                    type: string
                    description: Split of a hub data set or a directory. Single files have only the split `train`.
                    maxLength: 253
                  promptField:
                    type: string
                    description: 'Column with the question: either text or a list of chat messages, which CSV files contain as JSON.'
                    maxLength: 253
                  answerField:
                    type: string
                    description: 'Column with the correct answer. `a.b` is the entry b of the objects in column a. `a.items` reads a text such as ["4", "four"] as an array, and `a.alternatives` also "4,
                      four". Rows with an empty answer are left out. "": the rows have no answers, and the reward needs none.'
                    maxLength: 253
                  idField:
                    type: string
                    description: 'Column with a unique ID for each row. Set it if rows may be added or reordered between runs. Unset: rows are numbered.'
                    maxLength: 253
                  imageField:
                    type: string
                    description: 'Column with an image or a list of them: paths relative to the data file, bytes as `datasets` saves them, or URLs. If the messages contain their images, name their column.
                      "": none. Unset: that of `dataset`, or none.'
                    maxLength: 253
                  limit:
                    type: integer
                    description: 'Number of rows to use, from the first one. Unset: all rows.'
                    minimum: 1
                  sources:
                    type: array
                    description: Several data sets in place of `path`, mixed by weight.
                    maxItems: 32
                    items:
                      type: object
                      description: One data set of a mixture. Fields that are unset have the value in `dataset`, which describes them.
                      properties:
                        name:
                          type: string
                          description: Name of the source in reports, and the beginning of its prompts' IDs.
                          pattern: ^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$
                          minLength: 1
                          maxLength: 40
                        path:
                          type: string
                          description: A file, a directory or a hub ID.
                          minLength: 1
                          maxLength: 4096
                        weight:
                          type: number
                          description: The source's share of each iteration's prompts is its weight divided by all weights, whatever its size. Its share of the samples is up to the allocation.
                          minimum: 0
                          exclusiveMinimum: true
                        rewards:
                          type: array
                          description: 'Names of the `reward.parts` that judge this source. The first decides acceptance. Unset: all parts.'
                          maxItems: 16
                          items:
                            type: string
                            pattern: ^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$
                            minLength: 1
                            maxLength: 40
                          x-kubernetes-list-type: atomic
                        config:
                          type: string
                          description: Configuration of a hub data set.
                          maxLength: 253
                        split:
                          type: string
                          description: Split of a hub data set or a directory.
                          maxLength: 253
                        promptField:
                          type: string
                          description: Column with the question.
                          maxLength: 253
                        answerField:
                          type: string
                          description: Column with the correct answer.
                          maxLength: 253
                        idField:
                          type: string
                          description: Column with a unique ID for each row.
                          maxLength: 253
                        imageField:
                          type: string
                          description: 'Column with the images. "": none.'
                          maxLength: 253
                        limit:
                          type: integer
                          description: Number of rows to use, from the first one.
                          minimum: 1
                        systemPrompt:
                          type: string
                          description: System message placed before the question.
                          maxLength: 65536
                        promptTemplate:
                          type: string
                          description: Template of the user message.
                          maxLength: 65536
                      required:
                      - name
                      - path
                      x-kubernetes-validations:
                      - rule: '!(has(self.promptTemplate)&&!(self.promptTemplate.matches("[{][^{}]+[}]")))'
                        message: promptTemplate contains no column; write {prompt} where the question should go
                      - rule: '!(has(self.systemPrompt)&&self.systemPrompt.matches("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f]"))'
                        message: systemPrompt contains the control character of an escape; use single quotes for text with \
                      - rule: '!(has(self.promptTemplate)&&self.promptTemplate.matches("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f]"))'
                        message: promptTemplate contains the control character of an escape; use single quotes for text with \
                    x-kubernetes-list-type: atomic
                  missingAnswers:
                    type: array
                    description: 'Answers, such as `proof`, that mean that a row has none, also in evaluation sets. []: none. Unset: words that recur among mathematical answers, and leaving out over 2 %
                      is refused.'
                    maxItems: 32
                    items:
                      type: string
                      maxLength: 253
                    x-kubernetes-list-type: atomic
                  systemPrompt:
                    type: string
                    description: 'System message placed before the question, except in rows whose chat messages have one of their own. Without a chat template it becomes plain text, followed by an empty
                      line. Unset: no system message.'
                    maxLength: 65536
                  promptTemplate:
                    type: string
                    description: Template of the user message, or of the last message if a row contains several. `{prompt}` is replaced by the question, `{column}` by the value of any other column. A list
                      of texts gets one line each, which `{column:A}` labels with letters, and `{column:0}` and `{column:1}` with numbers. `{column.entry}` is an entry of an object. The line with `{column?}`
                      is left out where the cell is empty.
                    maxLength: 65536
                  useChatTemplate:
                    type: boolean
                    description: Apply the chat template, if there is one. Set to false for base models that have one but expect plain text.
                  showTools:
                    type: boolean
                    description: 'Whether the chat template gets the functions in a row''s column `tools`. Unset: yes.'
                  maxPromptTokens:
                    type: integer
                    description: 'Longest prompt, in tokens. Longer ones are dropped. Unset: 1024, and losing over 5 % is refused.'
                    minimum: 1
                  shuffle:
                    type: boolean
                    description: Draw prompts in random order, reshuffled every epoch. The order depends only on algorithm.seed.
                  maxImagePixels:
                    type: integer
                    description: 'Larger images are scaled down to this many pixels. Unset: 524288. One of more than 64 million is refused.'
                    minimum: 1
                  imageHosts:
                    type: array
                    description: 'Hosts from which images may be fetched, e.g. *.example.com. Unset: no URL in the data is fetched.'
                    maxItems: 32
                    items:
                      type: string
                      maxLength: 253
                    x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - rule: '!(has(self.promptTemplate)&&!(self.promptTemplate.matches("[{][^{}]+[}]")))'
                  message: promptTemplate contains no column; write {prompt} where the question should go
                - rule: '!(has(self.systemPrompt)&&self.systemPrompt.matches("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f]"))'
                  message: systemPrompt contains the control character of an escape; use single quotes for text with \
                - rule: '!(has(self.promptTemplate)&&self.promptTemplate.matches("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f]"))'
                  message: promptTemplate contains the control character of an escape; use single quotes for text with \
                - rule: '!(!(has(self.path)&&size(self.path)!=0)&&!(has(self.sources)&&size(self.sources)!=0))'
                  message: path is missing; add it, or sources
                - rule: '!(has(self.path)&&size(self.path)!=0&&has(self.sources)&&size(self.sources)!=0)'
                  message: path is not used next to sources; remove it, or make it one of them
                - rule: '!(has(self.sources)&&!self.sources.all(a,self.sources.exists_one(b,a.name==b.name)))'
                  message: sources name is used twice; give each source a different name
              reward:
                type: object
                description: How responses are judged.
                default: {}
                properties:
                  type:
                    type: string
                    description: 'math: compare the values of numbers and LaTeX expressions. exact: compare the extracted answer as text. regex: search the response for a pattern. python: call your own
                      function. http: ask a service. environment: take what the environment or the agent gives.'
                    enum:
                    - math
                    - exact
                    - regex
                    - python
                    - http
                    - environment
                  pattern:
                    type: string
                    description: 'Regular expression. math and exact: its one group captures the final answer; the last match counts. Unset: math looks for an answer that the response declares, and exact
                      compares the whole response. regex: a response that matches is accepted; `{answer}` is replaced by the row''s answer.'
                    maxLength: 65536
                  function:
                    type: string
                    description: Function for the type python, as `package.module:function`, plain or async. It takes (completion, answer) and returns a number or a bool, or has the signature of a reward
                      for TRL or verl.
                    maxLength: 253
                  signature:
                    type: string
                    description: 'How `function` is called. plain: with the response and the answer, by position. trl, verl: as by that trainer. trl_chat: with messages even if the rows are plain text.
                      Unset: the names of its required parameters decide.'
                    enum:
                    - plain
                    - trl
                    - trl_chat
                    - verl
                  scope:
                    type: string
                    description: 'What one call of `function` gets. group: all responses to a prompt, in lists as in TRL, so that it can compare them; timeoutSeconds and concurrency then count groups. Unset:
                      one response, and a function that is found to compare responses is refused.'
                    enum:
                    - response
                    - group
                  arguments:
                    type: object
                    description: 'python: further keyword arguments. A function or class that takes just these is called once, and has to return the reward function. http: further fields of each request.'
                    x-kubernetes-preserve-unknown-fields: true
                  url:
                    type: string
                    description: Address for the type http. It gets a POST with the JSON fields prompt, response, label (the answer) and row, and replies with a number, or an object with `score` or `reward`.
                    maxLength: 2048
                  headers:
                    type: object
                    description: 'Headers for the type http, with variables of the learner in place of keys: {Authorization: "Bearer ${KEY}"}.'
                    maxProperties: 8
                    additionalProperties:
                      type: string
                      maxLength: 253
                  retries:
                    type: integer
                    description: 'For the type http: further attempts for a response that gets a timeout, a lost connection, or the status 408, 429 or 5xx, while the service judges others. If all fail,
                      it is not judged. Attempts during an outage do not count.'
                    minimum: 0
                    maximum: 10
                  includeThinking:
                    type: boolean
                    description: 'Whether the reward sees a response''s reasoning (`<think>...</think>`). If not, it gets the text after it, or nothing if the reasoning never ends. Unset: only the types
                      python and http see reasoning, and so does a `pattern` that contains one of the tags.'
                  requireOrder:
                    type: boolean
                    description: 'math, exact. true: an array or a list such as `1, 2` needs all its items in order. false: any item of an array is correct, and math takes a list in any order. Unset: likewise,
                      but many such answers are refused.'
                  ignore:
                    type: array
                    description: 'Differences from the answer that do not count. exact: `case`, and `fullStop` at the end. math: the `case` of a single letter. Both: `order`, with which an array or a list
                      needs all its items. Unset: none.'
                    maxItems: 3
                    items:
                      type: string
                      enum:
                      - case
                      - fullStop
                      - order
                    x-kubernetes-list-type: atomic
                  parts:
                    type: array
                    description: Several rewards in place of `type`. A response gets their weighted sum, and is not judged if one of them fails. A function for TRL that returns None is left out of the sum.
                    maxItems: 16
                    items:
                      type: object
                      description: One term of a reward that is a weighted sum.
                      properties:
                        type:
                          type: string
                          description: As spec.reward.type.
                          enum:
                          - math
                          - exact
                          - regex
                          - python
                          - http
                          - environment
                        pattern:
                          type: string
                          description: As spec.reward.pattern.
                          maxLength: 65536
                        function:
                          type: string
                          description: As spec.reward.function.
                          maxLength: 253
                        signature:
                          type: string
                          description: As spec.reward.signature.
                          enum:
                          - plain
                          - trl
                          - trl_chat
                          - verl
                        scope:
                          type: string
                          description: As spec.reward.scope.
                          enum:
                          - response
                          - group
                        arguments:
                          type: object
                          description: As spec.reward.arguments.
                          x-kubernetes-preserve-unknown-fields: true
                        url:
                          type: string
                          description: As spec.reward.url.
                          maxLength: 2048
                        headers:
                          type: object
                          description: As spec.reward.headers.
                          maxProperties: 8
                          additionalProperties:
                            type: string
                            maxLength: 253
                        retries:
                          type: integer
                          description: As spec.reward.retries.
                          minimum: 0
                          maximum: 10
                        includeThinking:
                          type: boolean
                          description: As spec.reward.includeThinking.
                        requireOrder:
                          type: boolean
                          description: As spec.reward.requireOrder.
                        ignore:
                          type: array
                          description: As spec.reward.ignore.
                          maxItems: 3
                          items:
                            type: string
                            enum:
                            - case
                            - fullStop
                            - order
                          x-kubernetes-list-type: atomic
                        name:
                          type: string
                          description: Name of the part in `acceptBy`, metrics and reports.
                          pattern: ^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$
                          minLength: 1
                          maxLength: 40
                        weight:
                          type: number
                          description: Factor of this part in the sum. With 0 it is only reported, or only decides acceptance.
                        acceptThreshold:
                          type: number
                          description: 'What this part has to reach, before its weight, if it decides acceptance. Unset: reward.acceptThreshold.'
                        timeoutSeconds:
                          type: number
                          description: 'Seconds allowed for one response. Unset: reward.timeoutSeconds.'
                          minimum: 0
                          exclusiveMinimum: true
                        concurrency:
                          type: integer
                          description: 'Responses that this part judges at the same time. Unset: reward.concurrency.'
                          minimum: 1
                          maximum: 4096
                      required:
                      - name
                      x-kubernetes-validations:
                      - rule: '!(has(self.type)&&self.type==''regex''&&!(has(self.pattern)))'
                        message: 'type regex needs `pattern`; add pattern: ''...{answer}...'''
                      - rule: '!(has(self.type)&&self.type==''python''&&!(has(self.__function__)))'
                        message: 'type python needs `function`; add function: package.module:function'
                      - rule: '!(has(self.type)&&self.type==''http''&&!(has(self.url)))'
                        message: 'type http needs `url`; add url: http://judge:8000/score'
                      - rule: '!(has(self.pattern)&&has(self.type)&&self.type in [''python'',''http'',''environment''])'
                        message: pattern is not used by type python, http or environment; remove it
                      - rule: '!(has(self.__function__)&&!(has(self.type)&&self.type==''python''))'
                        message: 'function is only used by type python; remove it, or set type: python'
                      - rule: '!(has(self.__function__)&&!(self.__function__.matches("^[\\p{L}\\p{N}_.]+:[\\p{L}\\p{N}_]+$")))'
                        message: function is not a function's name; write package.module:function
                      - rule: '!(has(self.scope)&&self.scope==''group''&&!(has(self.type)&&self.type==''python''))'
                        message: scope group only works with type python; move it next to a `function`, or remove it
                      - rule: '!(has(self.scope)&&self.scope==''group''&&has(self.signature)&&self.signature in [''plain'',''verl''])'
                        message: scope group passes lists, but signature plain or verl takes one response; remove signature, and write f(completions, **kwargs) as for TRL
                      - rule: '!((has(self.url)||has(self.headers)&&size(self.headers)!=0)&&!(has(self.type)&&self.type==''http''))'
                        message: 'url and headers are only used by type http; remove them, or set type: http'
                      - rule: '!(has(self.url)&&!(self.url.matches("^https?://[^ /@?#]+([/?][^ ]*)?$")))'
                        message: url is not an address, or has a password; write http://HOST:PORT/PATH, with keys in headers
                      - rule: '!(has(self.headers)&&!(self.headers.all(name,self.headers[name].matches(''[$][{][A-Za-z_][A-Za-z0-9_]*[}]''))))'
                        message: 'headers need a variable in each value, because a job is no place for keys; write Authorization: ''Bearer ${JUDGE_KEY}'', and set JUDGE_KEY in learner.env'
                      - rule: '!(has(self.pattern)&&self.pattern.matches("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f]"))'
                        message: pattern contains the control character of an escape; use single quotes for text with \
                    x-kubernetes-list-type: atomic
                  acceptBy:
                    type: string
                    description: The part that decides whether a response is accepted. Required with several parts, so that a reward for the format cannot make a wrong answer count as correct.
                    pattern: ^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$
                    minLength: 1
                    maxLength: 40
                  skipSpecialTokens:
                    type: boolean
                    description: Remove the tokenizer's special tokens from a response before it is judged. Set it to false if your answer tag is one of them. The tags around reasoning, such as `<think>`,
                      always stay, and a special token that ends a response never does.
                  requireFinished:
                    type: boolean
                    description: Reject a response that was cut off at the token limit, in training and in evaluations. It gets the reward 0, or its own if that is negative. Set it if the reward takes the
                      last number, which may be correct by luck.
                  failureReward:
                    type: number
                    description: 'The whole reward of a response that makes the reward or the environment fail or time out, while they work for others to its prompt. It counts as rejected. Outages never
                      count. Unset: 0, or less if wrong answers get less.'
                    minimum: -1000000.0
                    maximum: 1000000.0
                  acceptThreshold:
                    type: number
                    description: 'The lowest reward of a correct response; with `parts`, that of `acceptBy`, before its weight. Unset: 1 is correct, as long as all rewards are 0 or 1. Otherwise there is
                      no accuracy, and raft, raftpp and passAt refuse.'
                  timeoutSeconds:
                    type: number
                    description: Seconds allowed for judging one response, or for one request to a service. See failureReward.
                    minimum: 0
                    exclusiveMinimum: true
                  workers:
                    type: integer
                    description: Number of processes that judge responses, for each part. Raise it if the metric gvm_queue_depth shows a growing verifier queue.
                    minimum: 1
                  concurrency:
                    type: integer
                    description: 'Responses that are judged at the same time, by each part. Unset: 512 for services and async functions, and one per worker for plain functions. Above `workers`, plain functions
                      run in threads, which helps if they wait.'
                    minimum: 1
                    maximum: 4096
                  workerMemoryGib:
                    type: number
                    description: Memory of one verifier process (GiB). One that takes more is killed, and the outcome is `error`. Raise it for a function that loads a model; all workers together have to
                      fit into the learner's memory.
                    minimum: 0.25
                x-kubernetes-validations:
                - rule: '!(has(self.type)&&self.type==''regex''&&!(has(self.pattern)))'
                  message: 'type regex needs `pattern`; add pattern: ''...{answer}...'''
                - rule: '!(has(self.type)&&self.type==''python''&&!(has(self.__function__)))'
                  message: 'type python needs `function`; add function: package.module:function'
                - rule: '!(has(self.type)&&self.type==''http''&&!(has(self.url)))'
                  message: 'type http needs `url`; add url: http://judge:8000/score'
                - rule: '!(has(self.pattern)&&has(self.type)&&self.type in [''python'',''http'',''environment''])'
                  message: pattern is not used by type python, http or environment; remove it
                - rule: '!(has(self.__function__)&&!(has(self.type)&&self.type==''python''))'
                  message: 'function is only used by type python; remove it, or set type: python'
                - rule: '!(has(self.__function__)&&!(self.__function__.matches("^[\\p{L}\\p{N}_.]+:[\\p{L}\\p{N}_]+$")))'
                  message: function is not a function's name; write package.module:function
                - rule: '!(has(self.scope)&&self.scope==''group''&&!(has(self.type)&&self.type==''python''))'
                  message: scope group only works with type python; move it next to a `function`, or remove it
                - rule: '!(has(self.scope)&&self.scope==''group''&&has(self.signature)&&self.signature in [''plain'',''verl''])'
                  message: scope group passes lists, but signature plain or verl takes one response; remove signature, and write f(completions, **kwargs) as for TRL
                - rule: '!((has(self.url)||has(self.headers)&&size(self.headers)!=0)&&!(has(self.type)&&self.type==''http''))'
                  message: 'url and headers are only used by type http; remove them, or set type: http'
                - rule: '!(has(self.url)&&!(self.url.matches("^https?://[^ /@?#]+([/?][^ ]*)?$")))'
                  message: url is not an address, or has a password; write http://HOST:PORT/PATH, with keys in headers
                - rule: '!(has(self.headers)&&!(self.headers.all(name,self.headers[name].matches(''[$][{][A-Za-z_][A-Za-z0-9_]*[}]''))))'
                  message: 'headers need a variable in each value, because a job is no place for keys; write Authorization: ''Bearer ${JUDGE_KEY}'', and set JUDGE_KEY in learner.env'
                - rule: '!(has(self.pattern)&&self.pattern.matches("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f]"))'
                  message: pattern contains the control character of an escape; use single quotes for text with \
                - rule: '!(has(self.parts)&&size(self.parts)!=0&&(!((!has(self.type)||self.type==''math''))||has(self.pattern)))'
                  message: parts replace type and its settings; move them into a part
                - rule: '!(has(self.parts)&&!self.parts.all(a,self.parts.exists_one(b,a.name==b.name)))'
                  message: parts name is used twice; give each part a different name
                - rule: '!(has(self.parts)&&size(self.parts) > 1&&!(has(self.acceptBy)))'
                  message: 'parts need acceptBy, the part that says if an answer is correct; add acceptBy: NAME'
                - rule: '!(has(self.acceptBy)&&!(has(self.parts)&&size(self.parts)!=0))'
                  message: acceptBy is not the name of a part; remove it
                - rule: '!(has(self.acceptBy)&&has(self.parts)&&size(self.parts)!=0&&!(self.parts.exists(part,part.name==self.acceptBy)))'
                  message: acceptBy is not the name of a part; write one of their names
              code:
                type: object
                description: 'Your own rewards, losses, tools and agents, without building a container image. Unset: modules are imported from the learner''s working directory and its PYTHONPATH.'
                properties:
                  path:
                    type: string
                    description: The folder on your machine, relative to where you call `gvm run`. Modules are imported from it. In a cluster, configMap or volume takes its place, also in the paths of data
                      sets.
                    minLength: 1
                    maxLength: 4096
                  configMap:
                    type: string
                    description: A ConfigMap with the folder's files, from `kubectl create configmap NAME --from-file=PATH`. It holds up to 1 MiB, and no subfolders. `gvm run` ignores it.
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    maxLength: 253
                  volume:
                    type: object
                    description: 'A volume with the folder''s content, for more than a ConfigMap holds, e.g. {persistentVolumeClaim: {claimName: task}}. `gvm run` ignores it.'
                    maxProperties: 1
                    default: {}
                    additionalProperties:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: '!(has(self.configMap)&&has(self.volume)&&size(self.volume)!=0)'
                  message: configMap cannot be combined with volume; remove one of them
              environment:
                type: object
                description: 'Tools or an agent, for episodes of several turns. Unset: the model answers once.'
                properties:
                  tools:
                    type: array
                    description: Functions that the model may call, each as `package.module:function`. They need type hints and a docstring, like TRL's `tools`, and may be async.
                    maxItems: 128
                    items:
                      type: string
                      pattern: ^[A-Za-z0-9_.]+:[A-Za-z0-9_]+$
                      maxLength: 253
                    x-kubernetes-list-type: atomic
                  class:
                    type: string
                    description: A class like TRL's `environment_factory`, as `package.module:Class`. Its `reset(**row)` begins an episode, its other public methods are tools, and `get_reward()` and `__is_done__()`
                      are optional.
                    pattern: ^[A-Za-z0-9_.]+:[A-Za-z0-9_]+$
                    maxLength: 253
                  agent:
                    type: string
                    description: A class with a method `run(data, **kwargs)`, or such a function, as `package.module:name`. It gets the row, and `base_url` and `api_key` of an OpenAI-compatible endpoint
                      that serves the policy. It may return the reward.
                    pattern: ^[A-Za-z0-9_.]+:[A-Za-z0-9_]+$
                    maxLength: 253
                  models:
                    type: object
                    description: 'Who answers each `model` that an agent''s requests name: the `policy`; the policy but `untrained`, without a loss on those turns; or the `external` service that the client
                      would reach without gvm. Only needed if an episode names more than one model, such as a judge or a simulated user.'
                    maxProperties: 32
                    default: {}
                    additionalProperties:
                      type: string
                      enum:
                      - policy
                      - untrained
                      - external
                  maxTurns:
                    type: integer
                    description: Largest number of the model's turns in an episode. The calls of the last one still run. If the model would have gone on, the episode is then judged as it is, and counts
                      as cut off.
                    minimum: 1
                  stepTimeoutSeconds:
                    type: number
                    description: Seconds allowed for one call of a tool, or for an agent between two requests. After that its process is killed, and the episode counts as a timeout, not as a wrong answer.
                    minimum: 0
                    exclusiveMinimum: true
                  maxToolResultTokens:
                    type: integer
                    description: A tool's result is cut after this many tokens.
                    minimum: 1
                  concurrency:
                    type: integer
                    description: 'Number of episodes that run at the same time, each in a process of its own. Unset: as many samples as the servers draw at the same time, but at most 256.'
                    minimum: 1
                  workerMemoryGib:
                    type: number
                    description: Memory of one episode's process (GiB). One that takes more is killed, and the outcome is `error`.
                    minimum: 0.25
                x-kubernetes-validations:
                - rule: '!(!(has(self.agent))&&!((has(self.class)||has(self.tools)&&size(self.tools)!=0)))'
                  message: 'environment needs `tools`, `class` or `agent`; add tools: [package.module:function]'
                - rule: '!(has(self.agent)&&(has(self.class)||has(self.tools)&&size(self.tools)!=0))'
                  message: agent calls its own tools; remove `tools` and `class`, or `agent`
              sft:
                type: object
                description: 'Supervised fine-tuning on worked examples before the first iteration. Its result is iteration 0, and the KL reference. Unset: none.'
                properties:
                  dataset:
                    type: object
                    description: 'The examples, whose columns have the same defaults as in spec.dataset. They need no answers. Unset: the rows of spec.dataset, or of all its sources.'
                    properties:
                      path:
                        type: string
                        description: A .jsonl, .json, .parquet, .csv or .tsv file, also compressed (.gz), a directory of such files or one that `datasets` saved, or the hub ID of a Hugging Face data set.
                        minLength: 1
                        maxLength: 4096
                      config:
                        type: string
                        description: As spec.dataset.config.
                        maxLength: 253
                      split:
                        type: string
                        description: As spec.dataset.split.
                        maxLength: 253
                      promptField:
                        type: string
                        description: As spec.dataset.promptField.
                        maxLength: 253
                      answerField:
                        type: string
                        description: As spec.dataset.answerField.
                        maxLength: 253
                      idField:
                        type: string
                        description: As spec.dataset.idField.
                        maxLength: 253
                      imageField:
                        type: string
                        description: As spec.dataset.imageField.
                        maxLength: 253
                      limit:
                        type: integer
                        description: As spec.dataset.limit.
                        minimum: 1
                    required:
                    - path
                  responseField:
                    type: string
                    description: Column with the response, as text or messages. If it has a whole conversation, all assistant turns are learned. Empty rows are left out, as are those with a question of
                      an evaluation set.
                    maxLength: 253
                  contextFields:
                    type: array
                    description: Further columns that the model reads, unless they are empty. `system` becomes the system message, and `history` the earlier turns. Any other, such as Alpaca's `input`, follows
                      the question after a blank line.
                    maxItems: 8
                    items:
                      type: string
                      maxLength: 253
                    x-kubernetes-list-type: atomic
                  reasoningField:
                    type: string
                    description: Column with the reasoning that precedes the response.
                    maxLength: 253
                  verdictFields:
                    type: array
                    description: 'Columns in which false, 0 or less means that a row is not learned. []: none. Unset: those named like `is_correct`, and leaving out over 2 % is refused.'
                    maxItems: 8
                    items:
                      type: string
                      maxLength: 253
                    x-kubernetes-list-type: atomic
                  steps:
                    type: integer
                    description: Number of optimiser steps. Examples are drawn in random order, and again when all have been used.
                    minimum: 1
                  batchSize:
                    type: integer
                    description: Examples per step, on all ranks together. learner.microBatchTokens limits the memory.
                    minimum: 1
                  learningRate:
                    type: number
                    description: 'Constant learning rate of these steps. Unset: 2e-5, or 2e-4 with model.lora.'
                    minimum: 0
                    exclusiveMinimum: true
                required:
                - steps
              algorithm:
                type: object
                description: The update rule, and how long to train.
                default:
                  replay: {}
                properties:
                  name:
                    type: string
                    description: "Unset: grpo. raft: maximise the likelihood of accepted responses. raftpp: the same with importance weights and clipping. The others also learn from rejected responses and\
                      \ differ in what they maximise for a prompt with acceptance rate p: rloo and dr_grpo p, maxrl log p (its first n \u2212 1 terms), grpo between p and 2 arcsin \u221Ap."
                    enum:
                    - raft
                    - raftpp
                    - grpo
                    - dr_grpo
                    - rloo
                    - maxrl
                  baseline:
                    type: string
                    description: 'What grpo, dr_grpo and rloo subtract from a reward. group: the mean reward of the prompt''s samples, so a prompt needs several, and teaches nothing if they are all alike.
                      weighted, which we recommend for short responses: the reward as predicted from earlier iterations and the prompt''s other samples, with accepted and rejected responses weighted by
                      their measured gradient norms. It also works with one sample per prompt. Unset: weighted with policy gvm_auto, if rollout.maxResponseTokens is at most 512 and the job''s other settings
                      allow it; otherwise group.'
                    enum:
                    - group
                    - weighted
                    - token
                  maxIterations:
                    type: integer
                    description: 'Number of iterations, each of which samples responses and updates the model. 0: only `sft`.'
                    minimum: 0
                  samplesPerIteration:
                    type: integer
                    description: 'The batch: responses that are sampled in each iteration. Unset: 128 without GPUs and 512 with them, or what promptsPerIteration and allocation.samplesPerPrompt give, if
                      one of them is set.'
                    minimum: 1
                    maximum: 16777216
                  promptsPerIteration:
                    type: integer
                    description: 'Prompts considered in each iteration, of which gvm_auto samples one in eight. Unset: as many as samplesPerIteration needs, or 1024 if the budget is only given per prompt;
                      or all, if the data has fewer.'
                    minimum: 1
                    maximum: 131072
                  updatesPerIteration:
                    type: integer
                    description: 'Optimiser steps per iteration. The iteration''s prompts are divided among them. Unset: one for 256 samples on GPUs and 32 on CPUs, up to 16, or fewer with maxStaleness.'
                    minimum: 1
                  weights:
                    type: string
                    description: 'prompt_mean: every prompt has the same weight in the loss, and all tokens are divided by the run''s first maxResponseTokens, as in Dr. GRPO. sequence_mean: every response
                      is divided by its own length instead, as in GRPO. token_mean: every token has the same weight, as in DAPO and the paper''s code. With loss gspo, prompt_mean is read as sequence_mean,
                      because GSPO is defined with it. With policy gvm_auto, the loss is divided by the tokens that were sampled instead of maxResponseTokens, as in TRL.'
                    enum:
                    - prompt_mean
                    - sequence_mean
                    - token_mean
                  maskTruncated:
                    type: boolean
                    description: Do not train on responses that were cut off at rollout.maxResponseTokens. The advantages and weights of the prompt's other responses are still calculated from all of them.
                  loss:
                    type: string
                    description: 'How the importance ratio is limited. clip: for each token, as in PPO; raft has no ratio. gspo: for each response, whose ratio is the geometric mean over its tokens; it
                      needs oldLogprobs learner, and has far narrower bounds. cispo: the ratio is a weight of at most cispoCap, so no token loses its gradient. dppo: the ratio is a weight, and a token is
                      left out once its probability has risen by clipHigh or fallen by clipLow, along its advantage. Or your own loss, as `package.module:function`. Unset: dppo if maxStaleness is above
                      1, unless the job sets a bound for clipping, replays, has a teacher, or is raft or raftpp; otherwise clip.'
                    maxLength: 253
                  advantage:
                    type: string
                    description: Your own advantage, as `package.module:function`, in place of the one that `name` has.
                    maxLength: 253
                  teacher:
                    type: object
                    description: On-policy distillation from a stronger model. Needs allocation.policy uniform.
                    properties:
                      path:
                        type: string
                        description: Hub ID, directory or job://NAME. The learner loads it, with model.dtype and model.trustRemoteCode.
                        minLength: 1
                        maxLength: 4096
                      revision:
                        type: string
                        description: Branch, tag or commit of a hub model.
                        maxLength: 253
                      url:
                        type: string
                        description: Address of a vLLM server, instead of `path`. Its key, if it has one, is TEACHER_API_KEY in learner.env.
                        maxLength: 2048
                      model:
                        type: string
                        description: 'The teacher''s name on that server. Unset: its only model.'
                        maxLength: 253
                      weight:
                        type: number
                        description: "Factor of KL(\u03C0, \u03C0_teacher) in each token's loss."
                        minimum: 0
                        exclusiveMinimum: true
                      clip:
                        type: number
                        description: "Limit on log \u03C0_teacher \u2212 log \u03C0 in the gradient, in nats and in both directions."
                        minimum: 0
                        exclusiveMinimum: true
                      sizeRatio:
                        type: number
                        description: 'The teacher''s active parameters divided by the policy''s, for the reported cost. Unset: read from `path`; with `url`, 1 and a warning.'
                        minimum: 0
                        exclusiveMinimum: true
                    x-kubernetes-validations:
                    - rule: '!(!((has(self.path))!=(has(self.url))))'
                      message: 'path or url is needed, and not both; write path: org/name, or url: http://HOST:PORT'
                    - rule: '!(has(self.url)&&!(self.url.matches("^https?://[^ /@?#]+([/?][^ ]*)?$")))'
                      message: url is not an address, or has a password; write http://HOST:PORT, with a key in TEACHER_API_KEY
                    - rule: '!(has(self.path)&&self.path.matches("^job:")&&!(self.path.matches("^job://([a-z][-a-z0-9]*)(/(best|final|[0-9]+))?/?$")))'
                      message: path does not name a job's model; write job://NAME, or add /best, /final or /ITERATION
                  rewardWeight:
                    type: number
                    description: 'Factor of the reward''s advantage next to a teacher. 0: only the teacher counts, one sample per prompt is enough, and the training data needs no answers. Unset: 1.'
                    minimum: 0
                  clipLow:
                    type: number
                    description: "Importance ratios below 1 \u2212 clipLow are clipped; dppo bounds a probability's fall instead. Unset: 0.2, or 0.0003 with loss gspo."
                    maximum: 1
                    minimum: 0
                    exclusiveMinimum: true
                  clipHigh:
                    type: number
                    description: 'Importance ratios above 1 + clipHigh are clipped; dppo bounds a probability''s rise instead. Unset: 0.2, or 0.0004 with loss gspo.'
                    minimum: 0
                    exclusiveMinimum: true
                  dualClip:
                    type: number
                    description: Limit on the loss of responses with a negative advantage, as a multiple of that advantage (dual-clip PPO). Not used by raft and raftpp.
                    minimum: 1
                    exclusiveMinimum: true
                  cispoCap:
                    type: number
                    description: Largest weight of a token with loss cispo. TRL calls it epsilon_high.
                    minimum: 1
                    exclusiveMinimum: true
                  maskMismatchAbove:
                    type: number
                    description: 'Do not train on a new response whose log-probabilities on the learner and on the server differ by more than this, in nats, as a mean over its tokens with signs. With oldLogprobs
                      rollout, the difference includes the iteration''s earlier updates. Unset: all responses are trained on.'
                    minimum: 0
                    exclusiveMinimum: true
                  klCoefficient:
                    type: number
                    description: Weight of the KL divergence from the initial model, or the result of `sft`. At 0 that model is not kept. raft and raftpp only measure it on accepted responses, as the paper's
                      code does, and do not hold back the others.
                    minimum: 0
                  replay:
                    type: object
                    description: Training again on accepted responses from earlier iterations.
                    default: {}
                    properties:
                      responsesPerIteration:
                        type: integer
                        description: 'Stored responses to train on in each iteration, at most one for each prompt without a new accepted response. 0 turns replay off. Unset: with gvm_auto and RAFT, or with
                          a policy of your own, the run replays as many as repay their cost, up to twice the number of new samples and at most promptsPerIteration. Otherwise 0, and also with loss gspo or
                          your own advantage. Replay costs training but no sampling, and keeps a model from forgetting solved prompts that are no longer sampled.'
                        minimum: 0
                      maxAge:
                        type: integer
                        description: Iterations after which a stored response is discarded.
                        minimum: 1
                  oldLogprobs:
                    type: string
                    description: 'Where the old log-probabilities of the importance ratio come from. rollout: the server that sampled the response. learner: an additional forward pass of the learner.'
                    enum:
                    - learner
                    - rollout
                  importanceCap:
                    type: number
                    description: Largest weight of a token when correcting for differences between the probabilities that learner and server compute (truncated importance sampling). 0 turns the correction
                      off.
                    minimum: 0
                  maxStaleness:
                    type: integer
                    description: 'How many iterations the policy that drew the samples may be behind when training on them begins. 0: sampling and training take turns. 1: the servers draw the next iteration''s
                      samples while the learner trains, and importance weights correct for the older policy. With a larger value k, they draw up to k iterations ahead and load new weights in mid-response,
                      so that none waits for the longest response. Timing then affects the results, and it needs weightSync.backend http or filesystem. Policy gvm_paper needs 0, and so do servers and a
                      learner that take turns on shared GPUs. Unset: 1 if they have separate GPUs, else 0.'
                    minimum: 0
                  seed:
                    type: integer
                    description: Seed for prompt order, sampling and initialisation.
                    minimum: 0
                    maximum: 4294967295
                  partialCredit:
                    type: boolean
                    description: Retired.
                x-kubernetes-validations:
                - rule: '!(has(self.promptsPerIteration)&&double(self.promptsPerIteration)<double((has(self.updatesPerIteration)?self.updatesPerIteration:1)))'
                  message: updatesPerIteration exceeds promptsPerIteration; lower it, so that every update gets at least one prompt
                - rule: '!(0.0<double((has(self.importanceCap)?self.importanceCap:2.0))&&double((has(self.importanceCap)?self.importanceCap:2.0))<1.0)'
                  message: importanceCap below 1 would reduce the weight of every token; set it to 1 or more, or to 0 to turn it off
                - rule: '!(0.0<double((has(self.maxStaleness)?self.maxStaleness:0))&&!(0.0<double((has(self.importanceCap)?self.importanceCap:2.0)))&&((has(self.name)&&self.name==''raft'')||(has(self.oldLogprobs)&&self.oldLogprobs==''learner'')))'
                  message: 'maxStaleness above 0 trains on samples from an older policy, which nothing corrects for with importanceCap 0 and name raft or oldLogprobs learner; set importanceCap: 2'
                - rule: '!(!((!has(self.loss)||self.loss in [''clip'',''gspo'',''cispo'',''dppo'']))&&!((has(self.loss)?self.loss:''clip'').matches("^[\\p{L}\\p{N}_.]+:[\\p{L}\\p{N}_]+$")))'
                  message: loss is not a function's name; write clip, gspo, cispo, dppo or package.module:function
                - rule: '!(has(self.advantage)&&!(self.advantage.matches("^[\\p{L}\\p{N}_.]+:[\\p{L}\\p{N}_]+$")))'
                  message: advantage is not a function's name; write package.module:function
                - rule: '!((has(self.loss)&&self.loss in [''gspo'',''cispo'',''dppo''])&&(has(self.name)&&self.name==''raft''))'
                  message: 'loss gspo, cispo or dppo limits an importance ratio, but name raft has none; set name: raftpp, or remove loss'
                - rule: '!((has(self.loss)&&self.loss==''gspo'')&&(!has(self.oldLogprobs)||self.oldLogprobs==''rollout''))'
                  message: 'loss gspo does not work with oldLogprobs rollout, because the difference between server and learner would fill its narrow bounds; set oldLogprobs: learner'
                - rule: '!(!((!has(self.baseline)||self.baseline==''group''))&&!((!has(self.name)||self.name in [''grpo'',''dr_grpo'',''rloo''])))||has(self.baseline)&&self.baseline==''token'''
                  message: 'baseline weighted is for grpo, dr_grpo, rloo, not for name raft, raftpp or maxrl; set name: grpo, or remove baseline'
                - rule: '!(!((!has(self.baseline)||self.baseline==''group''))&&!((!has(self.weights)||self.weights==''prompt_mean'')))||has(self.baseline)&&self.baseline==''token'''
                  message: 'baseline weighted is biased with weights sequence_mean or token_mean, because a baseline does not cancel out if a response''s weight depends on its length; set weights: prompt_mean,
                    or baseline: group'
                - rule: '!(!((!has(self.baseline)||self.baseline==''group''))&&(has(self.loss)&&self.loss==''gspo''))||has(self.baseline)&&self.baseline==''token'''
                  message: 'baseline weighted is biased with loss gspo, because a baseline does not cancel out if a response''s weight depends on its length; set loss: clip, or baseline: group'
                - rule: '!(!((!has(self.baseline)||self.baseline==''group''))&&(has(self.maskTruncated)?self.maskTruncated:false))||has(self.baseline)&&self.baseline==''token'''
                  message: 'baseline weighted is biased with maskTruncated true, because a baseline does not cancel out if a response''s weight depends on its length; set maskTruncated: false, or baseline:
                    group'
                - rule: '!(!(has(self.teacher))&&has(self.rewardWeight)&&!(self.rewardWeight==1.0))'
                  message: rewardWeight needs a teacher; add teacher, or remove it
                - rule: '!(has(self.teacher)&&(has(self.name)&&self.name in [''raft'',''raftpp''])&&!(has(self.rewardWeight)&&self.rewardWeight==0.0))'
                  message: 'teacher scores all responses, but name raft or raftpp only trains on accepted ones; set name: grpo, or rewardWeight: 0'
                - rule: '!(has(self.teacher)&&!((!has(self.baseline)||self.baseline==''group'')))||has(self.baseline)&&self.baseline==''token'''
                  message: teacher does not work with baseline weighted; remove baseline
                - rule: '!(has(self.teacher)&&has(self.replay.responsesPerIteration)&&0.0<double(self.replay.responsesPerIteration))'
                  message: teacher scores the policy's new responses, but replay.responsesPerIteration is above 0; remove that
                - rule: '!(has(self.advantage)&&((has(self.name)&&self.name in [''raft'',''raftpp''])||!((!has(self.baseline)||self.baseline==''group''))))||has(self.baseline)&&self.baseline==''token'''
                  message: 'advantage compares all samples of a prompt, which raft, raftpp and baseline weighted do not; set name: grpo, and remove baseline'
              allocation:
                type: object
                description: How the sampling budget is divided among the prompts.
                default:
                  prior: {}
                  gradNorm: {}
                properties:
                  policy:
                    type: string
                    description: "Unset: gvm_auto, or uniform with a teacher. gvm_auto: choose the prompts that are worth most, by their own results and those of similar prompts, and sample each a few times.\
                      \ It scales the loss as TRL does. uniform: the same number for every prompt, the baseline. gvm_paper: the two stages of arXiv 2505.02391, a pilot and then n \u221D G/\u221A(p + \u03B1\
                      /p^(\u03B2\u22121)). The name of a policy installed in the allocator's container image works too (entry point group gvm.policies)."
                    pattern: ^[A-Za-z][A-Za-z0-9_.-]*$
                    maxLength: 63
                  samplesPerPrompt:
                    type: number
                    description: "Average number of samples per considered prompt. Unset: algorithm.samplesPerIteration \xF7 promptsPerIteration if both are set. Otherwise, with policy gvm_auto, enough\
                      \ for one prompt in eight, which is 0.5 with groups of 4 and 0.125 without; 8 with other policies. uniform and gvm_paper need a whole number, which includes the pilot."
                    maximum: 4096
                    minimum: 0
                    exclusiveMinimum: true
                  prices:
                    type: object
                    description: 'What tokens cost, for the run''s choices of group size, replay and thinning, and for the cost that it reports. Unset: calculated from the model''s size and the job, for
                      an H100 if it requests GPUs and otherwise for a CPU. `gvm report` shows the prices that a run really had.'
                    properties:
                      prefilled:
                        type: number
                        description: 'A token that is only read: of a prompt on a server or for the predictor, or of a response that is scored.'
                        minimum: 0
                        maximum: 1000
                      trained:
                        type: number
                        description: A token of a prompt or of a response in an update.
                        minimum: 0
                        maximum: 1000
                    required:
                    - prefilled
                    - trained
                  groupSize:
                    type: integer
                    description: 'For a policy of your own: samples for each prompt that it samples at all.'
                    minimum: 2
                  exploration:
                    type: number
                    description: 'gvm_auto: keeps prompts from being ignored for good. Every prompt is sampled at least this share as often as under a random choice.'
                    minimum: 0
                    maximum: 1
                    exclusiveMaximum: true
                  pilotSamples:
                    type: integer
                    description: 'gvm_paper: samples that estimate the acceptance rate and gradient norm when a prompt is first visited; 0 relies on the prior.'
                    minimum: 0
                  revisitPilotSamples:
                    type: integer
                    description: 'gvm_paper: pilot samples when a prompt is visited again. 0, because earlier results usually suffice.'
                    minimum: 0
                  pilotReuse:
                    type: string
                    description: 'gvm_paper: whether pilot samples are trained on. pooled: together with the others, which is unbiased only with gradNorm.source lagged. fixed: with a constant weight for
                      each stage. discard: no, as in the paper''s code. auto: the first of these that is unbiased.'
                    enum:
                    - auto
                    - pooled
                    - fixed
                    - discard
                  minSamples:
                    type: integer
                    description: 'gvm_auto: minimum number of samples of a chosen prompt, which otherwise gets 1, or 4 with groups. With a fitted baseline, gvm_auto chooses 2 or 4. gvm_paper: minimum number
                      of samples per prompt after the pilot.'
                    minimum: 0
                  maxSamples:
                    type: integer
                    description: Maximum number of samples per prompt in an iteration; with gvm_paper, after the pilot.
                    minimum: 1
                  alpha:
                    type: number
                    description: "gvm_paper: regulariser \u03B1. A larger value spends fewer samples on prompts that are hardly ever solved."
                    minimum: 0
                  beta:
                    type: number
                    description: "gvm_paper: regulariser \u03B2. A larger value cuts off rarely solved prompts more sharply."
                    minimum: 1
                  prior:
                    type: object
                    description: Prior on the acceptance rate of prompts that have not been sampled yet.
                    default: {}
                    properties:
                      source:
                        type: string
                        description: 'predicted: a regression predicts each prompt''s rate from the results of similar prompts, as far as that has proved true. population or fixed: one prior for all prompts,
                          fitted to the results so far (empirical Bayes). Policy gvm_paper always uses the counts below.'
                        enum:
                        - predicted
                        - population
                        - fixed
                      accepted:
                        type: number
                        description: 'gvm_paper: how many accepted samples the prior is worth.'
                        minimum: 0
                        exclusiveMinimum: true
                      rejected:
                        type: number
                        description: 'gvm_paper: how many rejected samples the prior is worth.'
                        minimum: 0
                        exclusiveMinimum: true
                  knownRates:
                    type: object
                    description: 'Acceptance rates that are known before the run. They may be those of another model: the run learns how far to trust them. Needs policy gvm_auto. Unset: none.'
                    properties:
                      column:
                        type: string
                        description: Column with a rate (0.25 or 25%), or with counts of accepted and all samples (2/8). Empty cells are unknown.
                        minLength: 1
                        maxLength: 253
                      path:
                        type: string
                        description: A gvm run directory, verl's rollout_data_dir, TRL's completions folder, or a table with the columns prompt, samples and accepted. Prompts of verl and TRL are matched
                          by their text, the others by their ID.
                        minLength: 1
                        maxLength: 4096
                      samples:
                        type: integer
                        description: Number of results that a rate without counts is worth; the default is a usual group. From a log, each prompt's latest visits are used until they have this many.
                        minimum: 1
                        maximum: 4096
                    x-kubernetes-validations:
                    - rule: '!(!((has(self.column))!=(has(self.path))))'
                      message: 'knownRates needs exactly one of column and path; write e.g. column: pass_rate'
                  discount:
                    type: number
                    description: 'gvm_paper: each iteration multiplies the weight of earlier results by this factor. Lower it if the model changes quickly.'
                    maximum: 1
                    minimum: 0
                    exclusiveMinimum: true
                  memory:
                    type: number
                    description: 'gvm_paper: upper limit on the total weight of a prompt''s earlier results, in samples, so that a few new results can outweigh them.'
                    minimum: 0
                    exclusiveMinimum: true
                  gradNorm:
                    type: object
                    description: The gradient norm G that policy gvm_paper allocates by.
                    default: {}
                    properties:
                      parameters:
                        type: string
                        description: 'embeddings: gradient of the embedding matrix, as in the paper''s code. head: gradient of the output head, which needs no backward pass. adapter: gradient of all matrices
                          of model.lora, which is the gradient that such a job trains with.'
                        enum:
                        - head
                        - embeddings
                        - adapter
                      source:
                        type: string
                        description: 'lagged: G comes from earlier visits and from similar prompts, so pilot samples can be used for training without bias. current: G comes from this iteration''s pilot
                          as well, as in the paper; pilot and main samples then get fixed weights.'
                        enum:
                        - lagged
                        - current
                      smoothing:
                        type: number
                        description: "Weight of the latest visit in the moving average of G\xB2."
                        maximum: 1
                        minimum: 0
                        exclusiveMinimum: true
                  measureVariance:
                    type: boolean
                    description: 'gvm_paper: measure the variance of the gradient, and what it would be if all prompts got the same number of samples. Turning it off saves GPU memory on the learner.'
                  parity:
                    type: string
                    description: 'reference: reproduce the plans of the paper''s code exactly (no prior, no minimum, its rounding). For comparisons only.'
                    enum:
                    - none
                    - reference
                  tokensPerPrompt:
                    type: number
                    description: Retired.
                  schedule:
                    type: string
                    description: Retired.
                  cost:
                    type: string
                    description: Retired.
                  discountPer:
                    type: string
                    description: Retired.
                x-kubernetes-validations:
                - rule: '!(!((has(self.parity)&&self.parity==''reference''))&&double((has(self.maxSamples)?self.maxSamples:64))<(has(self.samplesPerPrompt)?self.samplesPerPrompt:(!has(self.policy)||self.policy==''gvm_auto'')?0.5:8.0))||has(self.policy)&&self.policy
                    in [''gvm'',''gvm_select'',''first_accept'',''dapo_filter'',''greso'',''cures'',''bernoulli'',''knapsack'',''pilot_commit'']'
                  message: samplesPerPrompt exceeds maxSamples; raise maxSamples
                - rule: '!((has(self.samplesPerPrompt)?self.samplesPerPrompt:(!has(self.policy)||self.policy==''gvm_auto'')?0.5:8.0)!=double(int((has(self.samplesPerPrompt)?self.samplesPerPrompt:(!has(self.policy)||self.policy==''gvm_auto'')?0.5:8.0)))&&(has(self.policy)&&self.policy
                    in [''gvm_paper'',''uniform'']))'
                  message: 'samplesPerPrompt is not a whole number, which policy gvm_paper or uniform needs; round it, or set policy: gvm_auto'
                - rule: '!((has(self.parity)&&self.parity==''reference'')&&!((has(self.policy)&&self.policy==''gvm_paper'')))||has(self.policy)&&self.policy in [''gvm'',''gvm_select'',''first_accept'',''dapo_filter'',''greso'',''cures'',''bernoulli'',''knapsack'',''pilot_commit'']'
                  message: 'parity reference needs policy gvm_paper, not another one; set policy: gvm_paper'
                - rule: '!(has(self.knownRates)&&!((!has(self.policy)||self.policy==''gvm_auto'')))||has(self.policy)&&self.policy in [''gvm'',''gvm_select'',''first_accept'',''dapo_filter'',''greso'',''cures'',''bernoulli'',''knapsack'',''pilot_commit'']'
                  message: 'knownRates does not work with policy other than gvm_auto; set policy: gvm_auto'
                - rule: '!(((!has(self.policy)||self.policy==''gvm_auto'')||(has(self.policy)&&self.policy==''gvm_paper'')&&!((has(self.parity)&&self.parity==''reference'')))&&double((has(self.maxSamples)?self.maxSamples:64))<double((has(self.minSamples)?self.minSamples:1)))||has(self.policy)&&self.policy
                    in [''gvm'',''gvm_select'',''first_accept'',''dapo_filter'',''greso'',''cures'',''bernoulli'',''knapsack'',''pilot_commit'']'
                  message: maxSamples is less than minSamples; raise it
                - rule: '!((has(self.policy)&&self.policy==''gvm_paper'')&&!((has(self.parity)&&self.parity==''reference''))&&(has(self.samplesPerPrompt)?self.samplesPerPrompt:(!has(self.policy)||self.policy==''gvm_auto'')?0.5:8.0)<double((has(self.pilotSamples)?self.pilotSamples:4))+double((has(self.minSamples)?self.minSamples:1)))'
                  message: pilotSamples and minSamples exceed samplesPerPrompt, which includes both; lower them or raise samplesPerPrompt
                - rule: '!((has(self.policy)&&self.policy==''gvm_paper'')&&!((has(self.parity)&&self.parity==''reference''))&&(has(self.samplesPerPrompt)?self.samplesPerPrompt:(!has(self.policy)||self.policy==''gvm_auto'')?0.5:8.0)<double((has(self.revisitPilotSamples)?self.revisitPilotSamples:0))+double((has(self.minSamples)?self.minSamples:1)))'
                  message: revisitPilotSamples and minSamples exceed samplesPerPrompt, which includes both; lower them or raise samplesPerPrompt
                - rule: '!((has(self.policy)&&self.policy==''gvm_paper'')&&!((has(self.parity)&&self.parity==''reference''))&&0.0<double((has(self.pilotSamples)?self.pilotSamples:4))+double((has(self.revisitPilotSamples)?self.revisitPilotSamples:0))&&(has(self.pilotReuse)&&self.pilotReuse==''pooled'')&&(has(self.gradNorm.source)&&self.gradNorm.source==''current''))'
                  message: 'pilotReuse pooled is biased with gradNorm.source current (n depends on the pooled gradients); set gradNorm.source: lagged or pilotReuse: fixed'
                - rule: '!((has(self.policy)&&self.policy==''gvm_paper'')&&!((has(self.parity)&&self.parity==''reference''))&&0.0<double((has(self.pilotSamples)?self.pilotSamples:4))+double((has(self.revisitPilotSamples)?self.revisitPilotSamples:0))&&(has(self.pilotReuse)&&self.pilotReuse==''fixed'')&&(has(self.minSamples)&&self.minSamples==0))'
                  message: 'pilotReuse fixed needs minSamples of at least 1, not 0; set minSamples: 1'
              rollout:
                type: object
                description: The vLLM servers that sample responses.
                default:
                  imagePullSecrets: []
                  resources:
                    requests: {}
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
                  replicas: 1
                  engineArgs: {}
                properties:
                  image:
                    type: string
                    description: 'Container image. Unset: the operator''s default for this role.'
                    maxLength: 1024
                  imagePullPolicy:
                    type: string
                    description: 'When to pull the container image. Unset: Kubernetes'' default.'
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                  imagePullSecrets:
                    type: array
                    description: Secrets for pulling container images, in addition to the operator's own.
                    maxItems: 16
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      properties:
                        name:
                          type: string
                          description: Name of the Secret.
                          minLength: 1
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  resources:
                    type: object
                    description: CPU, memory and GPUs of the main container.
                    default:
                      requests: {}
                      limits: {}
                      claims: []
                    properties:
                      requests:
                        type: object
                        description: 'Resources to reserve when scheduling, e.g. {cpu: 4, memory: 16Gi}.'
                        maxProperties: 32
                        default: {}
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                          maxLength: 32
                          pattern: ^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?$
                          minimum: 0
                      limits:
                        type: object
                        description: 'Most that the container may use, e.g. {nvidia.com/gpu: 1}. MIG slices such as nvidia.com/mig-3g.40gb count as GPUs.'
                        maxProperties: 32
                        default: {}
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                          maxLength: 32
                          pattern: ^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?$
                          minimum: 0
                      claims:
                        type: array
                        description: Claims for GPUs under dynamic resource allocation; each counts as one GPU. Put claims for other devices into podTemplate.
                        maxItems: 32
                        default: []
                        items:
                          type: object
                          description: One of podTemplate.spec.resourceClaims.
                          properties:
                            name:
                              type: string
                              description: Name of the claim in the pod.
                              maxLength: 253
                            request:
                              type: string
                              description: 'One request of the claim. Unset: everything the claim allocates.'
                              maxLength: 253
                          required:
                          - name
                        x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - rule: '!(self.limits.exists(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&!string(self.limits[k]).matches(''^[0-9]+$'')))'
                      message: limits entry is not a whole number of GPUs; write e.g. 1
                    - rule: '!(self.requests.exists(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&!(k
                        in self.limits&&string(self.requests[k])==string(self.limits[k]))))'
                      message: requests entry for GPUs differs from limits; set GPUs in limits only
                  env:
                    type: array
                    description: Environment variables, as in Kubernetes (name, and value or valueFrom).
                    maxItems: 256
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      properties:
                        name:
                          type: string
                          description: Name of the variable.
                          minLength: 1
                        value:
                          type: string
                          description: Value of the variable, unless valueFrom is set.
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  envFrom:
                    type: array
                    description: Secrets or ConfigMaps whose keys become environment variables, e.g. a Hugging Face token.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: atomic
                  nodeSelector:
                    type: object
                    description: Labels that a node must have.
                    maxProperties: 64
                    default: {}
                    additionalProperties:
                      type: string
                      maxLength: 63
                  tolerations:
                    type: array
                    description: Taints to tolerate, e.g. those of GPU or spot nodes.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: atomic
                  affinity:
                    type: object
                    description: Affinity rules, as in Kubernetes.
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                  volumes:
                    type: array
                    description: Additional volumes of the pod.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      properties:
                        name:
                          type: string
                          description: Name of the volume.
                          minLength: 1
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  volumeMounts:
                    type: array
                    description: Where the main container mounts the additional volumes.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      - mountPath
                      properties:
                        name:
                          type: string
                          description: Name of the volume.
                          minLength: 1
                        mountPath:
                          type: string
                          description: Path at which the volume is mounted.
                          minLength: 1
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - mountPath
                  securityContext:
                    type: object
                    description: Security context of the pod, merged over the default, which meets the restricted Pod Security Standard.
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                  priorityClassName:
                    type: string
                    description: 'Priority class of the pods. Unset: the cluster''s default.'
                    maxLength: 253
                  schedulerName:
                    type: string
                    description: 'Scheduler for the pods. Unset: the cluster''s default.'
                    maxLength: 253
                  maxUnavailable:
                    type: integer
                    description: 'Pods that a voluntary disruption, such as draining a node, may stop at the same time. Unset: no PodDisruptionBudget is created.'
                    minimum: 0
                  podTemplate:
                    type: object
                    description: Anything else, as a pod template that is merged over the generated one. Containers are matched by name.
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                    properties:
                      metadata:
                        type: object
                        description: Labels and annotations of the pods.
                        x-kubernetes-preserve-unknown-fields: true
                      spec:
                        type: object
                        description: Fields of a pod's spec.
                        properties:
                          containers:
                            type: array
                            description: Changes to containers, matched by name, and additional containers.
                            items:
                              type: object
                              required:
                              - name
                              properties:
                                name:
                                  type: string
                                  description: 'Name of the container: vllm, allocator, learner, or another.'
                                  minLength: 1
                              x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                            - name
                        x-kubernetes-preserve-unknown-fields: true
                  replicas:
                    type: integer
                    description: Number of servers, each with a full copy of the model. Can be changed while the job runs, unless `colocate` is set.
                    minimum: 1
                    maximum: 1024
                    default: 1
                  colocate:
                    type: boolean
                    description: Let servers and learner share the same GPUs. If both fit, they stay there. Otherwise they take turns, and each moves its memory to the host meanwhile, which takes a few
                      seconds. `gvm plan` says which. In a cluster, the servers run in the learner's pod, which gets the CPU and memory of both.
                  maxResponseTokens:
                    type: integer
                    description: Longest response, in tokens. Longer ones are cut off there and judged as they are. The default is that of the paper's code.
                    minimum: 1
                  temperature:
                    type: number
                    description: Sampling temperature of training samples. The learner computes its probabilities at the same temperature, so training improves the policy as it is sampled at this temperature.
                    minimum: 0.01
                    maximum: 2
                  topP:
                    type: number
                    description: Nucleus sampling of training samples. Must be 1, because any other value samples from a different distribution than the one being trained.
                  stop:
                    type: array
                    description: Texts that end a response in training and evaluation, e.g. ["</answer>"]. The response keeps the text, up to the end of the token that completes it. Built-in rewards ignore
                      it, unless the answer needs it.
                    maxItems: 16
                    items:
                      type: string
                      minLength: 1
                      maxLength: 256
                    x-kubernetes-list-type: atomic
                  stopTokenIds:
                    type: array
                    description: 'Tokens that end a response as the model''s EOS does: they are trained on, but the reward does not see them.'
                    maxItems: 16
                    items:
                      type: integer
                      minimum: 0
                    x-kubernetes-list-type: atomic
                  concurrency:
                    type: integer
                    description: 'Most responses that one server generates at the same time, for each copy of the model if engineArgs sets data-parallel-size. The learner sends fewer if no more of the usual
                      length fit the server''s KV cache. Lower it if a server runs out of GPU memory. Unset: 256, and up to 1024 on GPUs of 80 GB or more, as the cache allows.'
                    minimum: 1
                  requestTimeoutSeconds:
                    type: number
                    description: Seconds in which a server generates nothing, after which its unfinished samples are requested from another server, but at least 0.1 s for each of maxResponseTokens. If no
                      server works, the learner waits for this time plus runPolicy.startupDeadlineSeconds.
                    minimum: 0
                    exclusiveMinimum: true
                  requestRetries:
                    type: integer
                    description: How many times a request is retried after a server accepted it and then failed.
                    minimum: 0
                  sharedMemory:
                    type: string
                    description: Size of /dev/shm, through which the processes of one server communicate.
                    pattern: ^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?$
                    maxLength: 32
                  engineArgs:
                    type: object
                    description: 'Additional options for vLLM by their command-line names, e.g. {gpu-memory-utilization: 0.85}. false is passed as --no-NAME.'
                    maxProperties: 128
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: '!(self.env.exists(e,e.name.startsWith(''GVM_'')))'
                  message: env GVM_* is set by the operator; remove it
                - rule: '!(self.volumes.exists(v,v.name in [''run'',''job'',''shm'',''tmp'']))'
                  message: volumes name (run, job, shm, tmp) is already used; choose another name for the volume
                - rule: '!(!((!has(self.topP)||self.topP==1.0)))'
                  message: 'topP other than 1 would sample from a different distribution than the one being trained; set topP: 1'
              learner:
                type: object
                description: The torchrun processes that train the model.
                default:
                  imagePullSecrets: []
                  resources:
                    requests: {}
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
                  reportTo: []
                properties:
                  image:
                    type: string
                    description: As spec.rollout.image.
                    maxLength: 1024
                  imagePullPolicy:
                    type: string
                    description: As spec.rollout.imagePullPolicy.
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                  imagePullSecrets:
                    type: array
                    description: As spec.rollout.imagePullSecrets.
                    maxItems: 16
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      properties:
                        name:
                          type: string
                          description: Name of the Secret.
                          minLength: 1
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  resources:
                    type: object
                    description: As spec.rollout.resources.
                    default:
                      requests: {}
                      limits: {}
                      claims: []
                    properties:
                      requests:
                        type: object
                        description: As spec.rollout.resources.requests.
                        maxProperties: 32
                        default: {}
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                          maxLength: 32
                          pattern: ^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?$
                          minimum: 0
                      limits:
                        type: object
                        description: As spec.rollout.resources.limits.
                        maxProperties: 32
                        default: {}
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                          maxLength: 32
                          pattern: ^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?$
                          minimum: 0
                      claims:
                        type: array
                        description: As spec.rollout.resources.claims.
                        maxItems: 32
                        default: []
                        items:
                          type: object
                          description: One of podTemplate.spec.resourceClaims.
                          properties:
                            name:
                              type: string
                              description: Name of the claim in the pod.
                              maxLength: 253
                            request:
                              type: string
                              description: As spec.rollout.resources.claims[].request.
                              maxLength: 253
                          required:
                          - name
                        x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - rule: '!(self.limits.exists(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&!string(self.limits[k]).matches(''^[0-9]+$'')))'
                      message: limits entry is not a whole number of GPUs; write e.g. 1
                    - rule: '!(self.requests.exists(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&!(k
                        in self.limits&&string(self.requests[k])==string(self.limits[k]))))'
                      message: requests entry for GPUs differs from limits; set GPUs in limits only
                  env:
                    type: array
                    description: As spec.rollout.env.
                    maxItems: 256
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      properties:
                        name:
                          type: string
                          description: Name of the variable.
                          minLength: 1
                        value:
                          type: string
                          description: As spec.rollout.env[].value.
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  envFrom:
                    type: array
                    description: As spec.rollout.envFrom.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: atomic
                  nodeSelector:
                    type: object
                    description: Labels that a node must have.
                    maxProperties: 64
                    default: {}
                    additionalProperties:
                      type: string
                      maxLength: 63
                  tolerations:
                    type: array
                    description: As spec.rollout.tolerations.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: atomic
                  affinity:
                    type: object
                    description: As spec.rollout.affinity.
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                  volumes:
                    type: array
                    description: As spec.rollout.volumes.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      properties:
                        name:
                          type: string
                          description: Name of the volume.
                          minLength: 1
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  volumeMounts:
                    type: array
                    description: As spec.rollout.volumeMounts.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      - mountPath
                      properties:
                        name:
                          type: string
                          description: Name of the volume.
                          minLength: 1
                        mountPath:
                          type: string
                          description: Path at which the volume is mounted.
                          minLength: 1
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - mountPath
                  securityContext:
                    type: object
                    description: As spec.rollout.securityContext.
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                  priorityClassName:
                    type: string
                    description: As spec.rollout.priorityClassName.
                    maxLength: 253
                  schedulerName:
                    type: string
                    description: As spec.rollout.schedulerName.
                    maxLength: 253
                  maxUnavailable:
                    type: integer
                    description: As spec.rollout.maxUnavailable.
                    minimum: 0
                  podTemplate:
                    type: object
                    description: As spec.rollout.podTemplate.
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                    properties:
                      metadata:
                        type: object
                        description: Labels and annotations of the pods.
                        x-kubernetes-preserve-unknown-fields: true
                      spec:
                        type: object
                        description: Fields of a pod's spec.
                        properties:
                          containers:
                            type: array
                            description: As spec.rollout.podTemplate.spec.containers.
                            items:
                              type: object
                              required:
                              - name
                              properties:
                                name:
                                  type: string
                                  description: As spec.rollout.podTemplate.spec.containers[].name.
                                  minLength: 1
                              x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                            - name
                        x-kubernetes-preserve-unknown-fields: true
                  replicas:
                    type: integer
                    description: Number of nodes, with one pod each.
                    minimum: 1
                    maximum: 1024
                  processesPerNode:
                    type: integer
                    description: 'Processes per pod. Unset: one for each of its GPUs, or 1.'
                    minimum: 1
                    maximum: 64
                  zeroStage:
                    type: integer
                    description: 'DeepSpeed ZeRO stage. 0: every GPU holds everything. 1: the optimiser state is split across GPUs. 2: gradients too. 3: parameters too. Raise it if memory is short. With
                      bfloat16, 0 and 1 are treated as 2, which accumulates gradients in float32.'
                    enum:
                    - 0
                    - 1
                    - 2
                    - 3
                  learningRate:
                    type: number
                    description: 'AdamW learning rate after the warm-up. Unset: 1e-6 on GPUs, or 3e-5 with model.lora; on CPUs, 1e-5 and 1e-4. More for large updates.'
                    minimum: 0
                    exclusiveMinimum: true
                  stopOnCollapse:
                    type: boolean
                    description: End the job if its model collapses. A large fall of the reward counts, unless a held-out score shows that the model is fine. Either way, the job's model is the best good
                      one; without one, the job fails.
                  warmupSteps:
                    type: integer
                    description: 'Optimiser steps over which the learning rate rises linearly. Unset: up to 10 on GPUs, 0 on CPUs.'
                    minimum: 0
                  learningRateSchedule:
                    type: string
                    description: How the learning rate changes after the warm-up. With linear and cosine it falls to 0 at the end of the run, so it rises again if you resume with a higher algorithm.maxIterations.
                    enum:
                    - constant
                    - linear
                    - cosine
                  weightDecay:
                    type: number
                    description: AdamW weight decay.
                    minimum: 0
                  adamBetas:
                    type: array
                    description: AdamW decay rates of the first and second moments.
                    minItems: 2
                    maxItems: 2
                    items:
                      type: number
                      minimum: 0
                      maximum: 1
                      exclusiveMaximum: true
                    x-kubernetes-list-type: atomic
                  adamEpsilon:
                    type: number
                    description: "AdamW's \u03B5. A weight whose gradient is g makes g / (g + \u03B5) of its step, so with large models, many prompts or long responses the usual 1e-8 slows training down.\
                      \ Unset: 1e-15 on GPUs, and 1e-8 on CPUs."
                    maximum: 0.001
                    minimum: 0
                    exclusiveMinimum: true
                  maxGradNorm:
                    type: number
                    description: L2 norm to which gradients are clipped.
                    minimum: 0
                    exclusiveMinimum: true
                  microBatchTokens:
                    type: integer
                    description: 'Tokens that one process handles at a time. Lower it if the learner runs out of GPU memory. Unset: 16384, or the longest sequence if that is more.'
                    minimum: 1
                  gradientCheckpointing:
                    type: boolean
                    description: 'Recompute activations in the backward pass. Saves GPU memory, costs time. With a zeroStage below 3, layers keep their activations as far as the GPU has room. Unset: true
                      on GPUs.'
                  compile:
                    type: boolean
                    description: 'Fuse the kernels of the model''s layers and head with torch.compile. The start takes longer. Needs a zeroStage below 3. Default: false.'
                  offloadActivations:
                    type: boolean
                    description: 'Keep each layer''s input in host memory until the backward pass. Allows longer sequences, costs time. Needs gradientCheckpointing. Default: false.'
                  reduceOncePerUpdate:
                    type: boolean
                    description: 'Sum the gradients over the GPUs once per update, instead of during every backward pass. Saves traffic, but each GPU keeps all gradients, at 4 bytes per trained parameter.
                      Not with zeroStage 3. Default: false.'
                  offload:
                    type: string
                    description: 'What to keep in host memory instead of GPU memory. optimizer: the optimiser state. all: the parameters too; needs zeroStage 3.'
                    enum:
                    - none
                    - optimizer
                    - all
                  deepspeed:
                    type: object
                    description: Additional DeepSpeed configuration, merged over the generated one. It cannot have an optimizer or a scheduler; use learningRate, learningRateSchedule, warmupSteps, weightDecay
                      and adamBetas instead.
                    x-kubernetes-preserve-unknown-fields: true
                  sharedMemory:
                    type: string
                    description: Size of /dev/shm, which NCCL and data loaders use.
                    pattern: ^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?$
                    maxLength: 32
                  collectiveTimeoutSeconds:
                    type: number
                    description: Seconds after which a hanging collective operation fails the learner, which then restarts from the last checkpoint.
                    minimum: 0
                    exclusiveMinimum: true
                  reportTo:
                    type: array
                    description: 'Where else to send each iteration''s metrics. tensorboard: event files in the run directory. wandb: Weights & Biases; pass WANDB_API_KEY through envFrom. mlflow: set MLFLOW_TRACKING_URI
                      in env.'
                    maxItems: 3
                    default: []
                    items:
                      type: string
                      enum:
                      - tensorboard
                      - wandb
                      - mlflow
                    x-kubernetes-list-type: set
                x-kubernetes-validations:
                - rule: '!(self.env.exists(e,e.name.startsWith(''GVM_'')))'
                  message: env GVM_* is set by the operator; remove it
                - rule: '!(self.volumes.exists(v,v.name in [''run'',''job'',''shm'',''tmp'']))'
                  message: volumes name (run, job, shm, tmp) is already used; choose another name for the volume
              allocator:
                type: object
                description: The service that decides how many samples each prompt gets.
                default:
                  imagePullSecrets: []
                  resources:
                    requests: {}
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
                properties:
                  image:
                    type: string
                    description: As spec.rollout.image.
                    maxLength: 1024
                  imagePullPolicy:
                    type: string
                    description: As spec.rollout.imagePullPolicy.
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                  imagePullSecrets:
                    type: array
                    description: As spec.rollout.imagePullSecrets.
                    maxItems: 16
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      properties:
                        name:
                          type: string
                          description: Name of the Secret.
                          minLength: 1
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  resources:
                    type: object
                    description: As spec.rollout.resources.
                    default:
                      requests: {}
                      limits: {}
                      claims: []
                    properties:
                      requests:
                        type: object
                        description: As spec.rollout.resources.requests.
                        maxProperties: 32
                        default: {}
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                          maxLength: 32
                          pattern: ^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?$
                          minimum: 0
                      limits:
                        type: object
                        description: As spec.rollout.resources.limits.
                        maxProperties: 32
                        default: {}
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                          maxLength: 32
                          pattern: ^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?$
                          minimum: 0
                      claims:
                        type: array
                        description: As spec.rollout.resources.claims.
                        maxItems: 32
                        default: []
                        items:
                          type: object
                          description: One of podTemplate.spec.resourceClaims.
                          properties:
                            name:
                              type: string
                              description: Name of the claim in the pod.
                              maxLength: 253
                            request:
                              type: string
                              description: As spec.rollout.resources.claims[].request.
                              maxLength: 253
                          required:
                          - name
                        x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - rule: '!(self.limits.exists(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&!string(self.limits[k]).matches(''^[0-9]+$'')))'
                      message: limits entry is not a whole number of GPUs; write e.g. 1
                    - rule: '!(self.requests.exists(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&!(k
                        in self.limits&&string(self.requests[k])==string(self.limits[k]))))'
                      message: requests entry for GPUs differs from limits; set GPUs in limits only
                  env:
                    type: array
                    description: As spec.rollout.env.
                    maxItems: 256
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      properties:
                        name:
                          type: string
                          description: Name of the variable.
                          minLength: 1
                        value:
                          type: string
                          description: As spec.rollout.env[].value.
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  envFrom:
                    type: array
                    description: As spec.rollout.envFrom.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: atomic
                  nodeSelector:
                    type: object
                    description: Labels that a node must have.
                    maxProperties: 64
                    default: {}
                    additionalProperties:
                      type: string
                      maxLength: 63
                  tolerations:
                    type: array
                    description: As spec.rollout.tolerations.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: atomic
                  affinity:
                    type: object
                    description: As spec.rollout.affinity.
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                  volumes:
                    type: array
                    description: As spec.rollout.volumes.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      properties:
                        name:
                          type: string
                          description: Name of the volume.
                          minLength: 1
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  volumeMounts:
                    type: array
                    description: As spec.rollout.volumeMounts.
                    maxItems: 64
                    default: []
                    items:
                      type: object
                      required:
                      - name
                      - mountPath
                      properties:
                        name:
                          type: string
                          description: Name of the volume.
                          minLength: 1
                        mountPath:
                          type: string
                          description: Path at which the volume is mounted.
                          minLength: 1
                      x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - mountPath
                  securityContext:
                    type: object
                    description: As spec.rollout.securityContext.
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                  priorityClassName:
                    type: string
                    description: As spec.rollout.priorityClassName.
                    maxLength: 253
                  schedulerName:
                    type: string
                    description: As spec.rollout.schedulerName.
                    maxLength: 253
                  maxUnavailable:
                    type: integer
                    description: As spec.rollout.maxUnavailable.
                    minimum: 0
                  podTemplate:
                    type: object
                    description: As spec.rollout.podTemplate.
                    default: {}
                    x-kubernetes-preserve-unknown-fields: true
                    properties:
                      metadata:
                        type: object
                        description: Labels and annotations of the pods.
                        x-kubernetes-preserve-unknown-fields: true
                      spec:
                        type: object
                        description: Fields of a pod's spec.
                        properties:
                          containers:
                            type: array
                            description: As spec.rollout.podTemplate.spec.containers.
                            items:
                              type: object
                              required:
                              - name
                              properties:
                                name:
                                  type: string
                                  description: As spec.rollout.podTemplate.spec.containers[].name.
                                  minLength: 1
                              x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                            - name
                        x-kubernetes-preserve-unknown-fields: true
                  requestTimeoutSeconds:
                    type: number
                    description: Seconds that the learner waits for an answer before it repeats the request.
                    minimum: 0
                    exclusiveMinimum: true
                x-kubernetes-validations:
                - rule: '!(self.env.exists(e,e.name.startsWith(''GVM_'')))'
                  message: env GVM_* is set by the operator; remove it
                - rule: '!(self.volumes.exists(v,v.name in [''run'',''job'',''shm'',''tmp'']))'
                  message: volumes name (run, job, shm, tmp) is already used; choose another name for the volume
              weightSync:
                type: object
                description: How new weights get from the learner to the servers.
                default: {}
                properties:
                  backend:
                    type: string
                    description: 'http: two servers download them from the learner, and pass them on. filesystem: through the shared volume. nccl: from GPU to GPU; both container images need the same version
                      of NCCL.'
                    enum:
                    - http
                    - filesystem
                    - nccl
                  medium:
                    type: string
                    description: 'http: where pods keep the weights during a sync. Memory spares the nodes'' disks, but counts towards memory limits: once the model''s size for each server, and twice for
                      the learner.'
                    enum:
                    - Disk
                    - Memory
                  timeoutSeconds:
                    type: number
                    description: Seconds allowed for updating all servers. Raise it for large models on slow networks.
                    minimum: 0
                    exclusiveMinimum: true
                  paritySamples:
                    type: integer
                    description: Sequences per server on which log-probabilities are compared with the learner's, if training does not do it.
                    minimum: 1
                  parityTolerance:
                    type: number
                    description: 'Largest mean difference of log-probabilities per token on any server, in nats; above it the learner fails. Unset: in bfloat16 or with an FP8 cache, four times the model''s
                      measured rounding error and at least 0.1; in float32, 0.01 on GPUs and 0.001 on CPUs.'
                    minimum: 0
                    exclusiveMinimum: true
              evaluation:
                type: object
                description: Held-out accuracy.
                default: {}
                properties:
                  everyIterations:
                    type: integer
                    description: 'Iterations between evaluations. Unset: 5, or more to keep them under 10 % of a long run''s time.'
                    minimum: 1
                  beforeTraining:
                    type: boolean
                    description: Whether the initial model is evaluated too, and the result of `sft`.
                  datasets:
                    type: array
                    description: 'Held-out sets. The first gives the job''s accuracy, and decides which checkpoint is best. Unset: rows of the training set, or of each source. []: no evaluation.'
                    maxItems: 32
                    items:
                      type: object
                      description: A set whose questions are not trained on. Its prompts are rendered like the training prompts.
                      properties:
                        path:
                          type: string
                          description: 'A file, a directory or a hub ID. Unset: the training data with its columns, from which rows are held out unless there is a `split`.'
                          maxLength: 4096
                        config:
                          type: string
                          description: As spec.dataset.config.
                          maxLength: 253
                        split:
                          type: string
                          description: 'Split of a hub data set or a directory. Unset: validation or test; with holdOut on the training data, its split.'
                          maxLength: 253
                        promptField:
                          type: string
                          description: As spec.dataset.promptField.
                          maxLength: 253
                        answerField:
                          type: string
                          description: As spec.dataset.answerField.
                          maxLength: 253
                        idField:
                          type: string
                          description: As spec.dataset.idField.
                          maxLength: 253
                        imageField:
                          type: string
                          description: As spec.dataset.imageField.
                          maxLength: 253
                        limit:
                          type: integer
                          description: As spec.dataset.limit.
                          minimum: 1
                        name:
                          type: string
                          description: Name of the set in metrics and reports.
                          pattern: ^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$
                          minLength: 1
                          maxLength: 40
                        source:
                          type: string
                          description: 'The entry of `dataset.sources` whose templates and rewards this set has. Unset: the one with the same name, or else with the same path, or else those of `dataset`.'
                          pattern: ^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$
                          minLength: 1
                          maxLength: 40
                        rewards:
                          type: array
                          description: 'Names of the `reward.parts` for this set, as in a source. The first decides acceptance, and is the only one asked unless evaluation.metric is reward. Unset: those
                            of its source, or all, beginning with reward.acceptBy.'
                          maxItems: 16
                          items:
                            type: string
                            pattern: ^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$
                            minLength: 1
                            maxLength: 40
                          x-kubernetes-list-type: atomic
                        holdOut:
                          type: integer
                          description: 'Number of rows to evaluate on, spread over the data set and the same in every run. Unset: all rows; without `path`, a tenth, up to 500 on GPUs and 64 on CPUs.'
                          minimum: 1
                        samples:
                          type: integer
                          description: Responses per prompt, by default 1; accuracy is the mean over them (avg@k). Needs a temperature above 0 if more than 1.
                          minimum: 1
                        passAt:
                          type: array
                          description: 'Values of k, at most `samples`, for which pass@k is reported: the chance that one of k responses is accepted.'
                          maxItems: 8
                          items:
                            type: integer
                            minimum: 1
                          x-kubernetes-list-type: atomic
                        temperature:
                          type: number
                          description: Sampling temperature. 0, the default, is greedy decoding.
                          minimum: 0
                        topP:
                          type: number
                          description: 'Nucleus sampling: the smallest set of tokens with this probability. 1 samples from all of them.'
                          maximum: 1
                          minimum: 0
                          exclusiveMinimum: true
                        topK:
                          type: integer
                          description: 'Sample only from this many of the likeliest tokens. Default: from all.'
                          minimum: 1
                        maxResponseTokens:
                          type: integer
                          description: 'Longest response, in tokens. Unset: rollout.maxResponseTokens.'
                          minimum: 1
                      required:
                      - name
                      x-kubernetes-validations:
                      - rule: '!(has(self.samples)&&1.0<double(self.samples)&&!(has(self.temperature)&&0.0<double(self.temperature)))'
                        message: 'samples at temperature 0 would all be the same; set a temperature above 0, or samples: 1'
                      - rule: '!(has(self.passAt)&&self.passAt.exists(k,k > (has(self.samples)?self.samples:1)))'
                        message: passAt is more than samples; raise samples to that or more
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - name
                  metric:
                    type: string
                    description: 'Which result on the first set chooses the best checkpoint and counts for `stop`. With reward, evaluation asks all of a set''s reward.parts. Unset: that of the target in
                      `stop`, or else reward if the job trains on your own.'
                    enum:
                    - accuracy
                    - reward
                  stop:
                    type: object
                    description: 'When to end the job early. Unset: it runs until algorithm.maxIterations.'
                    properties:
                      atAccuracy:
                        type: number
                        description: Stop at the first evaluation with at least this accuracy, between 0 and 1. Iteration 0 does not count.
                        maximum: 1
                        minimum: 0
                        exclusiveMinimum: true
                      atReward:
                        type: number
                        description: Stop at the first evaluation with at least this mean reward.
                      patience:
                        type: integer
                        description: Stop after this many evaluations in a row without an improvement of evaluation.metric.
                        minimum: 1
                    x-kubernetes-validations:
                    - rule: '!(!(((has(self.atAccuracy)||has(self.atReward))||has(self.patience))))'
                      message: stop needs atAccuracy, atReward or patience; add one of them
                x-kubernetes-validations:
                - rule: '!(has(self.stop)&&has(self.datasets)&&!(has(self.datasets)&&size(self.datasets)!=0))'
                  message: stop needs a score; add a set to datasets
                - rule: '!(has(self.stop)&&(has(self.metric)&&self.metric==''reward''&&has(self.stop.atAccuracy)||(has(self.metric)&&self.metric==''accuracy''||has(self.stop.atAccuracy))&&has(self.stop.atReward)))'
                  message: 'stop has a target for another metric; use atAccuracy with metric: accuracy, and atReward with metric: reward'
              storage:
                type: object
                description: Where checkpoints, samples and metrics are kept.
                default:
                  volume: {}
                properties:
                  existingClaim:
                    type: string
                    description: 'An existing PersistentVolumeClaim to use. Unset: one is created for the job.'
                    maxLength: 253
                  size:
                    type: string
                    description: 'Size of the created claim. Five checkpoints of 14 bytes per parameter must fit; see `gvm plan`. Unset: 100Gi, or 128Gi for all weights on GPUs.'
                    pattern: ^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?$
                    maxLength: 32
                  storageClassName:
                    type: string
                    description: 'Storage class of the created claim. Unset: the cluster''s default.'
                    maxLength: 253
                  accessModes:
                    type: array
                    description: 'Access modes of the claim. Unset: the chart''s jobDefaults; else ReadWriteMany if the learner has several nodes or servers with GPUs mount it, or ReadWriteOnce.'
                    minItems: 1
                    maxItems: 3
                    items:
                      type: string
                      enum:
                      - ReadWriteOnce
                      - ReadWriteMany
                      - ReadWriteOncePod
                    x-kubernetes-list-type: atomic
                  claimRetentionPolicy:
                    type: string
                    description: 'Retain: the created claim outlives the job. Delete: it is deleted with the job, with all checkpoints. Once the claim exists, only a change to Retain has an effect.'
                    enum:
                    - Delete
                    - Retain
                  volume:
                    type: object
                    description: 'A volume to use instead of a claim, e.g. {hostPath: {path: /data}}. The pods must be able to share it.'
                    maxProperties: 1
                    default: {}
                    additionalProperties:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                  checkpointEveryIterations:
                    type: integer
                    description: 'Iterations between checkpoints; the last also writes one. Unset: 5, or more if they take over 5 % of a long run, but at most 30 minutes'' worth.'
                    minimum: 1
                  keepLast:
                    type: integer
                    description: Number of recent checkpoints to keep.
                    minimum: 1
                  keepBest:
                    type: boolean
                    description: Link the best model as checkpoints/best. Every run keeps its best good checkpoint, and that of sft.
                  saveSamples:
                    type: boolean
                    description: Keep every sample of every iteration, for `gvm samples` and reports.
                  mirror:
                    type: object
                    description: 'Upload checkpoints and records to an object store in the background, and restore an empty run directory from there. Unset: the volume has the only copy.'
                    properties:
                      url:
                        type: string
                        description: 'The folder of this one run: s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH, or file:///PATH for a second volume.'
                        pattern: ^((s3|gs|az)://[^\s/?#@:]+(/[^\s?#]*)?|file:///[^?#]+)$
                        maxLength: 1024
                      endpoint:
                        type: string
                        description: 'Address of a store other than the cloud''s own, e.g. http://minio.storage:9000. Unset: the cloud''s.'
                        pattern: ^https?://[^\s/?#@]+(/[^\s?#]*)?$
                        maxLength: 1024
                      timeoutSeconds:
                        type: number
                        description: Seconds allowed for one request, which carries 8 MiB, or more for files above 70 GiB.
                        maximum: 86400
                        minimum: 0
                        exclusiveMinimum: true
                    required:
                    - url
                x-kubernetes-validations:
                - rule: '!(has(self.existingClaim)&&has(self.volume)&&size(self.volume)!=0)'
                  message: existingClaim cannot be combined with volume; remove one of them
                - rule: '!(self.volume.exists(k,k in [''emptyDir'',''ephemeral'']))'
                  message: volume belongs to a single pod and ends with it, but the job's pods share the run directory; use a claim, nfs or hostPath
              runPolicy:
                type: object
                description: Restarts, deadlines, and what happens when the job ends.
                default: {}
                properties:
                  backoffLimit:
                    type: integer
                    description: How many times the learner may be restarted after failures of its own. Pods that are deleted, or that Kubernetes removes, e.g. from a drained node, do not count.
                    minimum: 0
                    maximum: 1000
                  activeDeadlineSeconds:
                    type: integer
                    description: 'Seconds after which a job that is still running fails. Unset: no limit.'
                    minimum: 1
                  startupDeadlineSeconds:
                    type: integer
                    description: Seconds the job may spend without training (waiting for a node, pulling container images, loading the model) before it fails. Progress, e.g. of a restore, renews it. Time
                      in a Kueue queue or waiting for a lost node does not count.
                    minimum: 1
                  outageDeadlineSeconds:
                    type: integer
                    description: 'Seconds for which the learner waits for a judge, a tool, the mirror or the hub that has stopped working, before it restarts. Unset: 1800, in which a judge that is itself
                      a model can come back.'
                    minimum: 1
                    maximum: 1000000000
                  restartAfterSilenceSeconds:
                    type: integer
                    description: 'Seconds without any report after which a frozen learner is restarted, which counts towards backoffLimit. A slow iteration or an outage is no silence. Unset: 600.'
                    minimum: 120
                    maximum: 1000000000
                  ttlSecondsAfterFinished:
                    type: integer
                    description: 'Seconds from the end of the job until it is deleted. Unset: it is kept.'
                    minimum: 0
                  cleanupPolicy:
                    type: string
                    description: 'What to delete when the job ends. Running: everything still running. All: everything except the claim. None: only a running learner; servers keep their GPUs.'
                    enum:
                    - Running
                    - All
                    - None
                  suspend:
                    type: boolean
                    description: 'Deprecated: write spec.suspend. The job is suspended while either is true.'
              commonMetadata:
                type: object
                description: 'Labels and annotations of everything that is created for the job. Unset: only the operator''s own.'
                properties:
                  labels:
                    type: object
                    description: 'Labels, e.g. {team: research}. The operator''s own labels, and those of a podTemplate, take precedence.'
                    maxProperties: 64
                    default: {}
                    additionalProperties:
                      type: string
                      pattern: ^([A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?)?$
                      maxLength: 63
                  annotations:
                    type: object
                    description: Annotations. Those of a podTemplate take precedence.
                    maxProperties: 64
                    default: {}
                    additionalProperties:
                      type: string
              suspend:
                type: boolean
                description: Set to true to stop the job and free all its pods. Set back to false to start it, or to resume it from the last checkpoint.
                default: false
              managedBy:
                type: string
                description: 'The controller that runs this job. Unset: gvm.rlhflow.dev/gvm-operator, the GVM operator, which ignores jobs with any other value, such as kueue.x-k8s.io/multikueue. Cannot
                  be changed later.'
                pattern: ^[a-z0-9.-]+/[A-Za-z0-9/._-]+$
                maxLength: 63
            required:
            - model
            - dataset
            x-kubernetes-validations:
            - rule: '!(has(self.dataset.sources)&&self.dataset.sources.exists(s,has(s.rewards)&&!s.rewards.all(name,(has(self.reward.parts)&&self.reward.parts.exists(e,e.name==name)))))'
              message: dataset.sources.rewards is not one of reward.parts, or is repeated; write names from there
            - rule: '!(has(self.evaluation.datasets)&&self.evaluation.datasets.exists(s,has(s.rewards)&&!s.rewards.all(name,(has(self.reward.parts)&&self.reward.parts.exists(e,e.name==name)))))'
              message: evaluation.datasets.rewards is not one of reward.parts, or is repeated; write names from there
            - rule: '!(has(self.evaluation.datasets)&&self.evaluation.datasets.exists(s,has(s.source)&&!(has(self.dataset.sources)&&self.dataset.sources.exists(e,e.name==s.source))))'
              message: evaluation.datasets.source is not one of dataset.sources; write names from there
            - rule: '!(has(self.evaluation.stop)&&!((has(self.storage.keepBest)?self.storage.keepBest:true)))'
              message: 'evaluation.stop names the best checkpoint, which is not kept; set storage.keepBest: true'
            - rule: '!(has(self.environment)&&(has(self.dataset.imageField)&&self.dataset.imageField!=''''||has(self.dataset.sources)&&self.dataset.sources.exists(s,has(s.imageField)&&s.imageField!='''')||has(self.evaluation.datasets)&&self.evaluation.datasets.exists(d,has(d.imageField)&&d.imageField!='''')||has(self.dataset.maxImagePixels)||has(self.dataset.imageHosts)&&size(self.dataset.imageHosts)!=0))'
              message: environment does not work with images; remove it, or imageField and the fields for it
            - rule: '!(has(self.sft)&&(has(self.dataset.imageField)&&self.dataset.imageField!=''''||has(self.dataset.sources)&&self.dataset.sources.exists(s,has(s.imageField)&&s.imageField!='''')||has(self.evaluation.datasets)&&self.evaluation.datasets.exists(d,has(d.imageField)&&d.imageField!='''')||has(self.dataset.maxImagePixels)||has(self.dataset.imageHosts)&&size(self.dataset.imageHosts)!=0))'
              message: sft does not work with images; remove it, or imageField and the fields for it
            - rule: '!(has(self.sft)&&has(self.sft.dataset)&&has(self.sft.dataset.imageField)&&size(self.sft.dataset.imageField)!=0)'
              message: sft does not work with images; remove imageField
            - rule: '!(has(self.algorithm.maxIterations)&&self.algorithm.maxIterations==0&&!(has(self.sft)))'
              message: algorithm.maxIterations 0 trains nothing; raise it, or add sft
            - rule: '!(has(self.sft)&&has(self.sft.dataset)&&has(self.dataset.sources)&&self.dataset.sources.exists(s,has(s.systemPrompt)||has(s.promptTemplate)||has(s.rewards)&&size(s.rewards) > 0))'
              message: sft.dataset does not work with dataset.sources that have their own templates or rewards; remove it, and give the sources a column of responses
            - rule: '!(has(self.algorithm.teacher)&&(has(self.dataset.imageField)&&self.dataset.imageField!=''''||has(self.dataset.sources)&&self.dataset.sources.exists(s,has(s.imageField)&&s.imageField!='''')||has(self.evaluation.datasets)&&self.evaluation.datasets.exists(d,has(d.imageField)&&d.imageField!='''')||has(self.dataset.maxImagePixels)||has(self.dataset.imageHosts)&&size(self.dataset.imageHosts)!=0))'
              message: algorithm.teacher does not work with images; remove it, or imageField and the fields for it
            - rule: '!(has(self.algorithm.teacher)&&has(self.algorithm.teacher.url)&&!((!has(self.rollout.temperature)||self.rollout.temperature==1.0)))'
              message: algorithm.teacher.url scores at temperature 1, but rollout.temperature is different; set it to 1, or use teacher.path
            - rule: '!(has(self.algorithm.samplesPerIteration)&&has(self.algorithm.promptsPerIteration)&&has(self.allocation.samplesPerPrompt)&&((double((has(self.algorithm.promptsPerIteration)?self.algorithm.promptsPerIteration:1024)))*(double(self.allocation.samplesPerPrompt))+0.5<double(self.algorithm.samplesPerIteration)||double(self.algorithm.samplesPerIteration)+1.0<(double((has(self.algorithm.promptsPerIteration)?self.algorithm.promptsPerIteration:1024)))*(double(self.allocation.samplesPerPrompt))))'
              message: "algorithm.samplesPerIteration is not promptsPerIteration \xD7 allocation.samplesPerPrompt; set a multiple of samplesPerPrompt, and at most two of the three"
            - rule: '!((has(self.reward.scope)&&self.reward.scope==''group''||has(self.reward.parts)&&self.reward.parts.exists(part,has(part.scope)&&part.scope==''group''))&&!((!has(self.allocation.policy)||self.allocation.policy
                in [''gvm_auto'',''uniform''])))||has(self.allocation.policy)&&self.allocation.policy in [''gvm'',''gvm_select'',''first_accept'',''dapo_filter'',''greso'',''cures'',''bernoulli'',''knapsack'',''pilot_commit'']'
              message: 'allocation.policy gvm_paper (or your own) may sample a prompt only once or in two stages, but a reward with scope group needs whole groups; set policy: gvm_auto or uniform'
            - rule: '!((has(self.reward.scope)&&self.reward.scope==''group''||has(self.reward.parts)&&self.reward.parts.exists(part,has(part.scope)&&part.scope==''group''))&&(has(self.allocation.policy)&&self.allocation.policy
                in [''gvm_paper'',''uniform''])&&has(self.allocation.samplesPerPrompt)&&self.allocation.samplesPerPrompt==1.0)'
              message: 'allocation.samplesPerPrompt 1 leaves a reward with scope group nothing to compare a sample with; set samplesPerPrompt: 2 or more'
            - rule: '!((has(self.reward.scope)&&self.reward.scope==''group''||has(self.reward.parts)&&self.reward.parts.exists(part,has(part.scope)&&part.scope==''group''))&&(!has(self.allocation.policy)||self.allocation.policy==''gvm_auto'')&&((has(self.allocation.maxSamples)&&self.allocation.maxSamples==1)||((has(self.algorithm.name)&&self.algorithm.name
                in [''raft'',''raftpp''])||!((!has(self.algorithm.baseline)||self.algorithm.baseline==''group'')))&&double((has(self.allocation.minSamples)?self.allocation.minSamples:1))<2.0&&!(has(self.allocation.samplesPerPrompt)&&1.0<double(self.allocation.samplesPerPrompt))))||has(self.algorithm.baseline)&&self.algorithm.baseline==''token'''
              message: 'allocation.policy gvm_auto draws one sample per prompt in this job, which leaves a reward with scope group nothing to compare; set algorithm.baseline: group with grpo, or set allocation.minSamples:
                4, with maxSamples at least as high'
            - rule: '!(has(self.algorithm.teacher)&&has(self.allocation.policy)&&!(self.allocation.policy==''uniform''))||has(self.allocation.policy)&&self.allocation.policy in [''gvm'',''gvm_select'',''first_accept'',''dapo_filter'',''greso'',''cures'',''bernoulli'',''knapsack'',''pilot_commit'']'
              message: 'algorithm.teacher does not work with allocation.policy other than uniform, which chooses prompts for the reward; set allocation: {policy: uniform, samplesPerPrompt: 8}'
            - rule: '!(has(self.algorithm.advantage)&&(has(self.allocation.policy)&&self.allocation.policy==''gvm_paper''))'
              message: 'algorithm.advantage is biased with allocation.policy gvm_paper, under which a prompt''s results decide its number of samples; set policy: gvm_auto or uniform'
            - rule: '!((has(self.allocation.parity)&&self.allocation.parity==''reference'')&&(has(self.allocation.pilotSamples)&&self.allocation.pilotSamples==0))'
              message: 'allocation.parity reference needs a pilot; set allocation.pilotSamples: 8'
            - rule: '!((!has(self.allocation.policy)||self.allocation.policy==''gvm_auto'')&&has(self.algorithm.baseline)&&!((((has(self.algorithm.name)&&self.algorithm.name in [''raft'',''raftpp''])||!((!has(self.algorithm.baseline)||self.algorithm.baseline==''group'')))||has(self.algorithm.rewardWeight)&&self.algorithm.rewardWeight==0.0))&&(has(self.allocation.maxSamples)&&self.allocation.maxSamples==1))||has(self.algorithm.baseline)&&self.algorithm.baseline==''token'''
              message: allocation.maxSamples 1 leaves this algorithm nothing to compare a sample with; raise it to 4
            - rule: '!((has(self.allocation.policy)&&self.allocation.policy in [''gvm_paper'',''uniform''])&&has(self.allocation.samplesPerPrompt)&&self.allocation.samplesPerPrompt==1.0&&!((((has(self.algorithm.name)&&self.algorithm.name
                in [''raft'',''raftpp''])||!((!has(self.algorithm.baseline)||self.algorithm.baseline==''group'')))||has(self.algorithm.rewardWeight)&&self.algorithm.rewardWeight==0.0))&&!(has(self.algorithm.advantage))&&!(has(self.algorithm.teacher)))||has(self.algorithm.baseline)&&self.algorithm.baseline==''token'''
              message: 'allocation.samplesPerPrompt 1 leaves this algorithm nothing to compare a sample with, so nothing would be learned; set samplesPerPrompt: 2 or more, algorithm.baseline: weighted,
                or algorithm.name: raftpp'
            - rule: '!((has(self.allocation.policy)&&self.allocation.policy in [''gvm_paper'',''uniform''])&&has(self.allocation.samplesPerPrompt)&&self.allocation.samplesPerPrompt==1.0&&!((((has(self.algorithm.name)&&self.algorithm.name
                in [''raft'',''raftpp''])||!((!has(self.algorithm.baseline)||self.algorithm.baseline==''group'')))||has(self.algorithm.rewardWeight)&&self.algorithm.rewardWeight==0.0))&&!(has(self.algorithm.advantage))&&has(self.algorithm.teacher))||has(self.algorithm.baseline)&&self.algorithm.baseline==''token'''
              message: 'allocation.samplesPerPrompt 1 leaves this algorithm nothing to compare a sample with, so only the teacher would count; set samplesPerPrompt: 2 or more, or algorithm.rewardWeight:
                0'
            - rule: '!(0.0<double((has(self.algorithm.maxStaleness)?self.algorithm.maxStaleness:0))&&(has(self.allocation.policy)&&self.allocation.policy==''gvm_paper''))'
              message: 'algorithm.maxStaleness above 0 draws samples while the learner trains, but allocation.policy gvm_paper needs the learner''s gradient norms between its stages; set maxStaleness: 0,
                or policy: gvm_auto'
            - rule: '!((has(self.allocation.pilotReuse)&&self.allocation.pilotReuse==''fixed'')&&(has(self.algorithm.weights)&&self.algorithm.weights==''token_mean''))'
              message: 'allocation.pilotReuse fixed does not work with algorithm.weights token_mean; set weights: prompt_mean or pilotReuse: discard'
            - rule: '!((has(self.allocation.pilotReuse)&&self.allocation.pilotReuse==''fixed'')&&(has(self.allocation.policy)&&self.allocation.policy==''gvm_paper'')&&!(((has(self.algorithm.name)&&self.algorithm.name
                in [''raft'',''raftpp''])||(has(self.allocation.parity)&&self.allocation.parity==''reference'')))&&double((has(self.allocation.minSamples)?self.allocation.minSamples:1))<2.0)'
              message: 'allocation.minSamples is too low for pilotReuse fixed, because this algorithm compares the samples of each stage; set minSamples: 2'
            - rule: '!(!((!has(self.algorithm.baseline)||self.algorithm.baseline==''group''))&&(has(self.allocation.policy)&&self.allocation.policy==''gvm_paper''))||has(self.algorithm.baseline)&&self.algorithm.baseline==''token'''
              message: 'algorithm.baseline weighted is biased with allocation.policy gvm_paper, where the pilot''s own results decide its estimates and sizes; set policy: gvm_auto or uniform, or baseline:
                group'
            - rule: '!((has(self.allocation.gradNorm.parameters)&&self.allocation.gradNorm.parameters==''adapter'')&&!(has(self.model.lora)))'
              message: 'allocation.gradNorm.parameters adapter needs model.lora; add lora: {}, or set parameters: embeddings'
            - rule: '!(has(self.learner.microBatchTokens)&&double(self.learner.microBatchTokens)<double((has(self.dataset.maxPromptTokens)?self.dataset.maxPromptTokens:1024))+double((has(self.rollout.maxResponseTokens)?self.rollout.maxResponseTokens:3072)))'
              message: learner.microBatchTokens is less than the longest sequence (dataset.maxPromptTokens + rollout.maxResponseTokens = N); raise it to N
            - rule: '!((has(self.weightSync.backend)&&self.weightSync.backend==''nccl'')&&double(self.rollout.resources.limits.filter(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k in
                [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&string(self.rollout.resources.limits[k]).matches(''^[0-9]+$'')).map(k,int(self.rollout.resources.limits[k])).sum()+size(self.rollout.resources.claims))<1.0)'
              message: 'weightSync.backend nccl needs GPUs for both servers and learner; set rollout.resources.limits {nvidia.com/gpu: 1} or weightSync.backend: http'
            - rule: '!((has(self.weightSync.backend)&&self.weightSync.backend==''nccl'')&&double(self.learner.resources.limits.filter(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k in
                [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&string(self.learner.resources.limits[k]).matches(''^[0-9]+$'')).map(k,int(self.learner.resources.limits[k])).sum()+size(self.learner.resources.claims))<1.0)'
              message: 'weightSync.backend nccl needs GPUs for both servers and learner; set learner.resources.limits {nvidia.com/gpu: 1} or weightSync.backend: http'
            - rule: '!(has(self.learner.processesPerNode)&&!(double(self.learner.resources.limits.filter(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&string(self.learner.resources.limits[k]).matches(''^[0-9]+$'')).map(k,int(self.learner.resources.limits[k])).sum()+size(self.learner.resources.claims))
                in [0.0,double((has(self.learner.processesPerNode)?self.learner.processesPerNode:1))]))'
              message: 'learner.processesPerNode does not match the GPUs in learner.resources; run one process per GPU: set processesPerNode: their number'
            - rule: '!(has(self.learner.offloadActivations)&&self.learner.offloadActivations&&has(self.learner.gradientCheckpointing)&&!(self.learner.gradientCheckpointing))'
              message: 'learner.offloadActivations true needs learner.gradientCheckpointing, whose saved inputs it moves; set gradientCheckpointing: true'
            - rule: '!((has(self.learner.offload)&&self.learner.offload==''all'')&&!((has(self.learner.zeroStage)&&self.learner.zeroStage==3)))'
              message: 'learner.offload all needs learner.zeroStage 3, not a lower one; set zeroStage: 3 or offload: optimizer'
            - rule: '!((has(self.rollout.colocate)?self.rollout.colocate:false)&&(1.0<double((has(self.learner.replicas)?self.learner.replicas:1))||((double(self.rollout.replicas))*(double(self.rollout.resources.limits.filter(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k
                in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&string(self.rollout.resources.limits[k]).matches(''^[0-9]+$'')).map(k,int(self.rollout.resources.limits[k])).sum()+size(self.rollout.resources.claims))))!=(double(self.learner.resources.limits.filter(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k
                in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&string(self.learner.resources.limits[k]).matches(''^[0-9]+$'')).map(k,int(self.learner.resources.limits[k])).sum()+size(self.learner.resources.claims)))))'
              message: "rollout.colocate needs the same number of GPUs for all servers together (replicas \xD7 limit) and for the learner (its limit), on one node, not several; set replicas and resources.limits\
                \ to match, or colocate: false"
            - rule: '!((has(self.rollout.colocate)?self.rollout.colocate:false)&&!((!has(self.learner.zeroStage)||self.learner.zeroStage in [1,2])))'
              message: 'rollout.colocate works only with learner.zeroStage 1 or 2, not 0 or 3, because DeepSpeed must move the learner''s memory; set zeroStage: 2, or colocate: false'
            - rule: '!((has(self.rollout.colocate)?self.rollout.colocate:false)&&(has(self.weightSync.backend)&&self.weightSync.backend==''nccl''))'
              message: 'rollout.colocate puts servers and learner on the same GPUs, but weightSync.backend nccl only connects different ones; set backend: http, or colocate: false'
            - rule: '!(has(self.model.lora)&&(has(self.model.lora.serving)&&self.model.lora.serving==''adapter'')&&(has(self.weightSync.backend)&&self.weightSync.backend==''nccl''))'
              message: 'model.lora.serving adapter does not work with weightSync.backend nccl, which sends merged weights; set backend: http, or serving: merged'
            - rule: '!(has(self.model.lora)&&(has(self.model.lora.serving)&&self.model.lora.serving==''adapter'')&&(has(self.model.dtype)&&self.model.dtype==''float32'')&&0.0<double(self.rollout.resources.limits.filter(k,(k.endsWith(''.com/gpu'')||k.startsWith(''nvidia.com/mig-'')||k
                in [''nvidia.com/gpu.shared'',''gpu.intel.com/i915'',''gpu.intel.com/xe'',''habana.ai/gaudi'',''volcano.sh/vgpu-number''])&&string(self.rollout.resources.limits[k]).matches(''^[0-9]+$'')).map(k,int(self.rollout.resources.limits[k])).sum()+size(self.rollout.resources.claims)))'
              message: 'model.lora.serving adapter does not work with model.dtype float32 on GPUs, because vLLM has no kernels for it; set dtype: bfloat16, or serving: merged'
            - rule: '!(has(self.storage.mirror)&&self.learner.env.exists(e,e.name in [''AWS_SECRET_ACCESS_KEY'',''AWS_SESSION_TOKEN'',''AWS_TOKEN'',''AWS_CONTAINER_AUTHORIZATION_TOKEN'',''GOOGLE_SERVICE_ACCOUNT_KEY'',''GOOGLE_BEARER_TOKEN'',''AZURE_STORAGE_ACCOUNT_KEY'',''AZURE_STORAGE_ACCESS_KEY'',''AZURE_STORAGE_MASTER_KEY'',''AZURE_STORAGE_SAS_KEY'',''AZURE_STORAGE_SAS_TOKEN'',''AZURE_STORAGE_TOKEN'',''AZURE_CLIENT_SECRET'',''AZURE_STORAGE_CLIENT_SECRET'',''AZURE_STORAGE_CONNECTION_STRING'']&&has(e.value)&&e.value!=''''))'
              message: learner.env gives the value of a store's key, which would be recorded and uploaded with the job; use valueFrom or envFrom with a Secret, and export it for `gvm run`
          status:
            type: object
            description: The state of the job, and the reason for it.
            properties:
              phase:
                type: string
                description: 'Pending: waiting for a node or another job. Starting: loading the model, or restarting. Running: training. Suspended: stopped by spec.suspend, with no pods left. Succeeded:
                  finished with a good model. Failed: ended by an error, or finished without a good model.'
                enum:
                - Pending
                - Starting
                - Running
                - Suspended
                - Succeeded
                - Failed
              conditions:
                type: array
                description: Details with reasons, one entry per type.
                items:
                  type: object
                  description: A Kubernetes metav1.Condition.
                  properties:
                    type:
                      type: string
                      description: Accepted, ModelsCopied, Created, RolloutReady, AllocatorReady, LearnerRunning, LearnerWarning, Learning, RewardJudging, EnvironmentWorking, TeacherScoring, Mirrored, Tracking,
                        Suspended, Complete, Failed, Ready, Reconciling or Stalled.
                    status:
                      type: string
                      description: Whether the condition holds.
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                    reason:
                      type: string
                      description: The cause in one word, for scripts, e.g. ImagePullBackOff.
                    message:
                      type: string
                      description: The cause in a sentence, for people.
                    lastTransitionTime:
                      type: string
                      description: When `status` last changed.
                      format: date-time
                    observedGeneration:
                      type: integer
                      description: metadata.generation of the job that this condition describes.
                  required:
                  - type
                  - status
                  - reason
                  - lastTransitionTime
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - type
              observedGeneration:
                type: integer
                description: metadata.generation of the job that this status describes. -1 until an operator has seen the job.
              progress:
                type: object
                description: Training progress.
                properties:
                  iteration:
                    type: integer
                    description: Number of completed iterations.
                  maxIterations:
                    type: integer
                    description: Number of iterations in the whole run.
                  summary:
                    type: string
                    description: iteration/maxIterations, for kubectl's table. During `sft` its steps, as in sft 3/12.
                  step:
                    type: integer
                    description: Number of optimiser steps so far.
                  accuracy:
                    type: number
                    description: Latest accuracy on the first evaluation set.
                  evalReward:
                    type: object
                    description: Latest mean reward on the first evaluation set.
                    properties:
                      mean:
                        type: number
                        description: The mean over the set's prompts.
                      low:
                        type: number
                        description: Lower end of its 95 % interval. Unset if all prompts had the same reward.
                      high:
                        type: number
                        description: Upper end of that interval.
                    required:
                    - mean
                  scoreLimits:
                    type: string
                    description: What these scores do not show, such as responses that were cut off.
                  sft:
                    type: object
                    description: Supervised fine-tuning, if the job has any. Its steps do not count towards `step`.
                    properties:
                      step:
                        type: integer
                        description: Number of steps taken.
                      maxSteps:
                        type: integer
                        description: Number of steps in all.
                      loss:
                        type: number
                        description: Loss of the last step, in nats per response token.
                      accuracyBefore:
                        type: number
                        description: The initial model's accuracy on the first evaluation set.
                      accuracyAfter:
                        type: number
                        description: The accuracy after the last step, from which reinforcement learning starts.
                    required:
                    - step
                    - maxSteps
                  resumed:
                    type: object
                    description: Unset unless the current learner continues from a checkpoint.
                    properties:
                      iteration:
                        type: integer
                        description: The iteration of that checkpoint.
                      changes:
                        type: string
                        description: The settings for learning that have changed since the run began, and when.
                    required:
                    - iteration
                  bestIteration:
                    type: integer
                    description: The iteration with the best evaluation.metric on the first evaluation set, if storage.keepBest has kept it.
                  bestCheckpoint:
                    type: string
                    description: 'The model of that iteration in the run directory: checkpoints/best.'
                  model:
                    type: object
                    description: 'What `gvm export`, `gvm download` and job:// take: the best good model, or without scores the latest.'
                    properties:
                      iteration:
                        type: integer
                        description: The iteration of its checkpoint.
                      accuracy:
                        type: number
                        description: Its accuracy on the first evaluation set. Unset if it was not evaluated.
                      reward:
                        type: number
                        description: Its mean reward on that set.
                    required:
                    - iteration
                  hasNoGoodModel:
                    type: boolean
                    description: True if every checkpoint has collapsed, has had no update, or is clearly worse than the start.
                  acceptRate:
                    type: number
                    description: Share of the last iteration's samples that were accepted.
                  samplesPerSecond:
                    type: number
                    description: Sampling speed in the last iteration.
                  varianceRatio:
                    type: number
                    description: Measured variance of the gradient divided by that of equal sample sizes, each summed over the last 10 iterations. Skipping prompts can lower it even if they are chosen at
                      random, so judge a job by its accuracy.
                  realisedVarianceReduction:
                    type: number
                    description: "1 \u2212 varianceRatio."
                  varianceReduction:
                    type: number
                    description: "With policy gvm_paper: 1 \u2212 the variance that the last plan predicted, divided by that of equal sample sizes."
              roles:
                type: array
                description: 'Pods by role: rollout, allocator and learner.'
                items:
                  type: object
                  description: Pods (or, on a single machine, processes) of one role.
                  properties:
                    name:
                      type: string
                      description: rollout, allocator or learner.
                    desired:
                      type: integer
                      description: Number of pods that should be running. 0 if the job is suspended or finished, unless cleanupPolicy keeps its servers.
                    ready:
                      type: integer
                      description: Number of pods that are running and pass their readiness probes.
                    failed:
                      type: integer
                      description: Number of pods that ended with an error.
                    summary:
                      type: string
                      description: ready/desired, for kubectl's table.
                  required:
                  - name
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - name
              replicas:
                type: integer
                description: Number of existing rollout servers, ready or not. Used by `kubectl scale` and autoscalers.
              selector:
                type: string
                description: Label selector for the rollout servers' pods. Used by autoscalers.
              startTime:
                type: string
                description: When the job first started.
              completionTime:
                type: string
                description: When the job finished, successfully or not.
              restarts:
                type: integer
                description: How often the learner has been restarted.
              disruptions:
                type: integer
                description: Restarts that do not count towards backoffLimit, because a pod was deleted or lost its node.
              lastFailure:
                type: object
                description: The learner's latest failure in a cluster.
                properties:
                  attempt:
                    type: integer
                    description: Its number, from 0.
                  time:
                    type: string
                    description: When the operator first saw this.
                  reason:
                    type: string
                    description: The cause in one word, e.g. OOMKilled.
                  message:
                    type: string
                    description: The cause in a sentence.
                  node:
                    type: string
                    description: The node, if it may be the cause.
                  disruption:
                    type: boolean
                    description: Whether it is exempt from backoffLimit.
                required:
                - attempt
                - time
                - reason
              failedNodes:
                type: array
                description: Nodes on which the learner or a server has failed, the latest last. New pods prefer other nodes.
                items:
                  type: string
                x-kubernetes-list-type: atomic
              startup:
                type: object
                description: In a cluster, the last progress of a learner that does not train yet.
                properties:
                  stage:
                    type: string
                    description: What it does or waits for.
                  since:
                    type: string
                    description: When that last changed. The startup deadline counts from then.
                required:
                - stage
                - since
              resumesFrom:
                type: string
                description: Set while a job is suspended after a clean stop. `progress` then describes that point of the run.
                enum:
                - Checkpoint
                - Beginning
              copiedModels:
                type: object
                description: Set once the models of other jobs have been copied.
                properties:
                  paths:
                    type: array
                    description: Their job:// paths.
                    items:
                      type: string
                    x-kubernetes-list-type: atomic
                  volume:
                    type: string
                    description: The volume, as in `checkpoints`.
                required:
                - paths
                - volume
              queue:
                type: object
                description: Set if the operator uses Kueue.
                properties:
                  excludedNodes:
                    type: array
                    description: Assigned nodes that had a hardware fault.
                    items:
                      type: string
                    x-kubernetes-list-type: atomic
                  hadNodes:
                    type: boolean
                    description: Whether all pods have had a node. If they then lack one, the job queues again instead of failing.
                  learnerFollowsVolume:
                    type: boolean
                    description: Whether the learner ignores assigned nodes, because one could not mount its volume.
                  abandonedWorkload:
                    type: string
                    description: UID of a Workload that is being replaced.
                  spentSeconds:
                    type: integer
                    description: Execution time of the replaced Workloads.
              convertedFields:
                type: array
                description: Settings that an earlier release accepted or filled in, and that are converted.
                items:
                  type: string
                x-kubernetes-list-type: atomic
              specDiffers:
                type: boolean
                description: True while the job may run with other values than its spec states, because they are refused or converted. The API server then leaves it to the operator to judge edits.
              lostFields:
                type: array
                description: Fields that the job has lost in a rollback of the operator.
                items:
                  type: string
                x-kubernetes-list-type: atomic
              allocatorImage:
                type: string
                description: The allocator's container image, with which `gvm report` reads the volume after the job has ended.
              learnerImage:
                type: string
                description: The learner's container image, with which `gvm export` writes to a claim.
              pullSecrets:
                type: array
                description: The operator's Secrets for pulling those container images.
                items:
                  type: string
                x-kubernetes-list-type: atomic
              checkpoints:
                type: string
                description: 'Where to find the checkpoints: the volume and the directory on it.'
              claimRetention:
                type: string
                description: 'What deleting the job does to its claim. RetainedByUpgrade: it stays, although the stored job says Delete.'
                enum:
                - Retain
                - Delete
                - RetainedByUpgrade
              message:
                type: string
                description: What the job is doing or waiting for, in one line.
            default:
              observedGeneration: -1
        x-kubernetes-validations:
        - rule: size(self.metadata.name)<=36&&self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
          message: metadata.name is not valid; use at most 36 lower-case letters, digits and '-', starting with a letter
        - rule: has(self.status)||!has(self.spec.allocation.policy)||!(self.spec.allocation.policy in ['gvm','gvm_select','first_accept','dapo_filter','greso','cures','bernoulli','knapsack','pilot_commit'])
          message: 'spec.allocation.policy gvm, gvm_select, first_accept, dapo_filter, greso, cures, bernoulli, knapsack, pilot_commit are retired; set policy: gvm_auto'
        - rule: has(self.status)||!has(self.spec.allocation.tokensPerPrompt)
          message: spec.allocation.tokensPerPrompt is retired; set samplesPerPrompt to it divided by the mean response length
        - rule: has(self.status)||!has(self.spec.allocation.schedule)||self.spec.allocation.schedule=="sequential"||has(self.spec.allocation.policy)&&self.spec.allocation.policy=='gvm_paper'
          message: spec.allocation.schedule is retired; remove it; policy gvm_paper has two stages
        - rule: has(self.status)||!has(self.spec.allocation.cost)||self.spec.allocation.cost=="generated"||self.spec.allocation.cost=="total"
          message: spec.allocation.cost is retired; remove it; prefill and training always count
        - rule: has(self.status)||!has(self.spec.allocation.discountPer)||self.spec.allocation.discountPer=="iteration"
          message: spec.allocation.discountPer is retired; remove it; the discount is per iteration
        - rule: has(self.status)||!has(self.spec.algorithm.partialCredit)
          message: spec.algorithm.partialCredit is retired; remove it; rewards always count in full
        - rule: has(self.status)||!has(self.spec.model.chatTemplateArgs)||size(dyn(self.spec.model.chatTemplateArgs))==0
          message: spec.model.chatTemplateArgs is retired; write chatTemplateKwargs
        - rule: has(self.status)||!has(self.spec.algorithm.baseline)||!(self.spec.algorithm.baseline=='token')
          message: 'spec.algorithm.baseline token is retired; set baseline: weighted'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||has(self.spec.environment)==has(oldSelf.spec.environment)'
          message: spec.environment cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.sft)||!has(oldSelf.spec.sft)||has(self.spec.sft.dataset)==has(oldSelf.spec.sft.dataset)'
          message: spec.sft.dataset cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||has(self.spec.sft)==has(oldSelf.spec.sft)'
          message: spec.sft cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||has(self.spec.algorithm.teacher)==has(oldSelf.spec.algorithm.teacher)'
          message: spec.algorithm.teacher cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [self.spec.model.path==oldSelf.spec.model.path,!has(self.spec.model.revision)||!has(oldSelf.spec.model.revision)||self.spec.model.revision==oldSelf.spec.model.revision,!has(self.spec.model.dtype)||!has(oldSelf.spec.model.dtype)||self.spec.model.dtype==oldSelf.spec.model.dtype,!has(self.spec.model.trustRemoteCode)||!has(oldSelf.spec.model.trustRemoteCode)||self.spec.model.trustRemoteCode==oldSelf.spec.model.trustRemoteCode,!has(self.spec.model.chatTemplate)||!has(oldSelf.spec.model.chatTemplate)||self.spec.model.chatTemplate==oldSelf.spec.model.chatTemplate,!has(self.spec.model.chatTemplateKwargs)||!has(oldSelf.spec.model.chatTemplateKwargs)||self.spec.model.chatTemplateKwargs==oldSelf.spec.model.chatTemplateKwargs,!has(self.spec.model.responseTemplate)||!has(oldSelf.spec.model.responseTemplate)||self.spec.model.responseTemplate==oldSelf.spec.model.responseTemplate,!has(self.spec.model.processorKwargs)||!has(oldSelf.spec.model.processorKwargs)||self.spec.model.processorKwargs==oldSelf.spec.model.processorKwargs,(has(self.spec.model.lora)?has(oldSelf.spec.model.lora)&&!(false
            in [!has(self.spec.model.lora.rank)||!has(oldSelf.spec.model.lora.rank)||self.spec.model.lora.rank==oldSelf.spec.model.lora.rank,!has(self.spec.model.lora.alpha)||!has(oldSelf.spec.model.lora.alpha)||self.spec.model.lora.alpha==oldSelf.spec.model.lora.alpha,!has(self.spec.model.lora.targetModules)||!has(oldSelf.spec.model.lora.targetModules)||self.spec.model.lora.targetModules==oldSelf.spec.model.lora.targetModules,!has(self.spec.model.lora.serving)||!has(oldSelf.spec.model.lora.serving)||self.spec.model.lora.serving==oldSelf.spec.model.lora.serving,!has(self.spec.model.lora.export)||!has(oldSelf.spec.model.lora.export)||self.spec.model.lora.export==oldSelf.spec.model.lora.export]):!has(oldSelf.spec.model.lora))])'
          message: spec.model cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.dataset.path)||!has(oldSelf.spec.dataset.path)||self.spec.dataset.path==oldSelf.spec.dataset.path,!has(self.spec.dataset.config)||!has(oldSelf.spec.dataset.config)||self.spec.dataset.config==oldSelf.spec.dataset.config,!has(self.spec.dataset.split)||!has(oldSelf.spec.dataset.split)||self.spec.dataset.split==oldSelf.spec.dataset.split,!has(self.spec.dataset.promptField)||!has(oldSelf.spec.dataset.promptField)||self.spec.dataset.promptField==oldSelf.spec.dataset.promptField,!has(self.spec.dataset.answerField)||!has(oldSelf.spec.dataset.answerField)||self.spec.dataset.answerField==oldSelf.spec.dataset.answerField,!has(self.spec.dataset.idField)||!has(oldSelf.spec.dataset.idField)||self.spec.dataset.idField==oldSelf.spec.dataset.idField,!has(self.spec.dataset.imageField)||!has(oldSelf.spec.dataset.imageField)||self.spec.dataset.imageField==oldSelf.spec.dataset.imageField,!has(self.spec.dataset.limit)||!has(oldSelf.spec.dataset.limit)||self.spec.dataset.limit==oldSelf.spec.dataset.limit,!has(self.spec.dataset.sources)||!has(oldSelf.spec.dataset.sources)||!(false
            in [self.spec.dataset.sources.map(e,e.name)==oldSelf.spec.dataset.sources.map(e,e.name),self.spec.dataset.sources.map(e,[has(e.weight),has(e.rewards),has(e.config),has(e.split),has(e.promptField),has(e.answerField),has(e.idField),has(e.imageField),has(e.limit),has(e.systemPrompt),has(e.promptTemplate)])!=oldSelf.spec.dataset.sources.map(e,[has(e.weight),has(e.rewards),has(e.config),has(e.split),has(e.promptField),has(e.answerField),has(e.idField),has(e.imageField),has(e.limit),has(e.systemPrompt),has(e.promptTemplate)])||self.spec.dataset.sources==oldSelf.spec.dataset.sources]),!has(self.spec.dataset.missingAnswers)||!has(oldSelf.spec.dataset.missingAnswers)||self.spec.dataset.missingAnswers==oldSelf.spec.dataset.missingAnswers,!has(self.spec.dataset.systemPrompt)||!has(oldSelf.spec.dataset.systemPrompt)||self.spec.dataset.systemPrompt==oldSelf.spec.dataset.systemPrompt,!has(self.spec.dataset.promptTemplate)||!has(oldSelf.spec.dataset.promptTemplate)||self.spec.dataset.promptTemplate==oldSelf.spec.dataset.promptTemplate,!has(self.spec.dataset.useChatTemplate)||!has(oldSelf.spec.dataset.useChatTemplate)||self.spec.dataset.useChatTemplate==oldSelf.spec.dataset.useChatTemplate,!has(self.spec.dataset.showTools)||!has(oldSelf.spec.dataset.showTools)||self.spec.dataset.showTools==oldSelf.spec.dataset.showTools,!has(self.spec.dataset.maxPromptTokens)||!has(oldSelf.spec.dataset.maxPromptTokens)||self.spec.dataset.maxPromptTokens==oldSelf.spec.dataset.maxPromptTokens,!has(self.spec.dataset.shuffle)||!has(oldSelf.spec.dataset.shuffle)||self.spec.dataset.shuffle==oldSelf.spec.dataset.shuffle,!has(self.spec.dataset.maxImagePixels)||!has(oldSelf.spec.dataset.maxImagePixels)||self.spec.dataset.maxImagePixels==oldSelf.spec.dataset.maxImagePixels,!has(self.spec.dataset.imageHosts)||!has(oldSelf.spec.dataset.imageHosts)||self.spec.dataset.imageHosts==oldSelf.spec.dataset.imageHosts])'
          message: spec.dataset cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.type)||!has(oldSelf.spec.reward.type)||self.spec.reward.type==oldSelf.spec.reward.type,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.type)||!has(b.type)||a.type==b.type))])'
          message: spec.reward.type (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.pattern)||!has(oldSelf.spec.reward.pattern)||self.spec.reward.pattern==oldSelf.spec.reward.pattern,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.pattern)||!has(b.pattern)||a.pattern==b.pattern))])'
          message: spec.reward.pattern (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.__function__)||!has(oldSelf.spec.reward.__function__)||self.spec.reward.__function__==oldSelf.spec.reward.__function__,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.__function__)||!has(b.__function__)||a.__function__==b.__function__))])'
          message: spec.reward.function (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.signature)||!has(oldSelf.spec.reward.signature)||self.spec.reward.signature==oldSelf.spec.reward.signature,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.signature)||!has(b.signature)||a.signature==b.signature))])'
          message: spec.reward.signature (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.scope)||!has(oldSelf.spec.reward.scope)||self.spec.reward.scope==oldSelf.spec.reward.scope,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.scope)||!has(b.scope)||a.scope==b.scope))])'
          message: spec.reward.scope (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.arguments)||!has(oldSelf.spec.reward.arguments)||self.spec.reward.arguments==oldSelf.spec.reward.arguments,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.arguments)||!has(b.arguments)||a.arguments==b.arguments))])'
          message: spec.reward.arguments (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [(has(self.spec.reward.url)?has(oldSelf.spec.reward.url)&&self.spec.reward.url==oldSelf.spec.reward.url:!has(oldSelf.spec.reward.url)),!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||(has(a.url)?has(b.url)&&a.url==b.url:!has(b.url))))])'
          message: 'spec.reward.url (or a part''s) cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [(has(self.spec.reward.headers)?self.spec.reward.headers:{})==(has(oldSelf.spec.reward.headers)?oldSelf.spec.reward.headers:{}),!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||(has(a.headers)?a.headers:{})==(has(b.headers)?b.headers:{})))])'
          message: 'spec.reward.headers (or a part''s) cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [!has(self.spec.reward.retries)||!has(oldSelf.spec.reward.retries)||self.spec.reward.retries==oldSelf.spec.reward.retries,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.retries)||!has(b.retries)||a.retries==b.retries))])'
          message: 'spec.reward.retries (or a part''s) cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.includeThinking)||!has(oldSelf.spec.reward.includeThinking)||self.spec.reward.includeThinking==oldSelf.spec.reward.includeThinking,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.includeThinking)||!has(b.includeThinking)||a.includeThinking==b.includeThinking))])'
          message: spec.reward.includeThinking (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.requireOrder)||!has(oldSelf.spec.reward.requireOrder)||self.spec.reward.requireOrder==oldSelf.spec.reward.requireOrder,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.requireOrder)||!has(b.requireOrder)||a.requireOrder==b.requireOrder))])'
          message: spec.reward.requireOrder (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.ignore)||!has(oldSelf.spec.reward.ignore)||self.spec.reward.ignore==oldSelf.spec.reward.ignore,!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.ignore)||!has(b.ignore)||a.ignore==b.ignore))])'
          message: spec.reward.ignore (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||(has(self.spec.reward.parts)?self.spec.reward.parts.map(e,e.name):[])==(has(oldSelf.spec.reward.parts)?oldSelf.spec.reward.parts.map(e,e.name):[])'
          message: spec.reward.parts[].name cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.weight)||!has(b.weight)||a.weight==b.weight))'
          message: spec.reward.parts[].weight cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||!has(a.acceptThreshold)||!has(b.acceptThreshold)||a.acceptThreshold==b.acceptThreshold)),!has(self.spec.reward.acceptThreshold)||!has(oldSelf.spec.reward.acceptThreshold)||self.spec.reward.acceptThreshold==oldSelf.spec.reward.acceptThreshold])'
          message: spec.reward.acceptThreshold (or a part's) cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||(has(a.timeoutSeconds)?has(b.timeoutSeconds)&&a.timeoutSeconds==b.timeoutSeconds:!has(b.timeoutSeconds)))),!has(self.spec.reward.timeoutSeconds)||!has(oldSelf.spec.reward.timeoutSeconds)||self.spec.reward.timeoutSeconds==oldSelf.spec.reward.timeoutSeconds])'
          message: 'spec.reward.timeoutSeconds (or a part''s) cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [!has(self.spec.reward.parts)||!has(oldSelf.spec.reward.parts)||self.spec.reward.parts.all(a,oldSelf.spec.reward.parts.all(b,a.name!=b.name||(has(a.concurrency)?has(b.concurrency)&&a.concurrency==b.concurrency:!has(b.concurrency)))),(has(self.spec.reward.concurrency)?has(oldSelf.spec.reward.concurrency)&&self.spec.reward.concurrency==oldSelf.spec.reward.concurrency:!has(oldSelf.spec.reward.concurrency))])'
          message: 'spec.reward.concurrency (or a part''s) cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.reward.acceptBy)||!has(oldSelf.spec.reward.acceptBy)||self.spec.reward.acceptBy==oldSelf.spec.reward.acceptBy'
          message: spec.reward.acceptBy cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.reward.skipSpecialTokens)||!has(oldSelf.spec.reward.skipSpecialTokens)||self.spec.reward.skipSpecialTokens==oldSelf.spec.reward.skipSpecialTokens'
          message: spec.reward.skipSpecialTokens cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.reward.requireFinished)||!has(oldSelf.spec.reward.requireFinished)||self.spec.reward.requireFinished==oldSelf.spec.reward.requireFinished'
          message: spec.reward.requireFinished cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.reward.failureReward)||!has(oldSelf.spec.reward.failureReward)||self.spec.reward.failureReward==oldSelf.spec.reward.failureReward'
          message: spec.reward.failureReward cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.reward.workers)||!has(oldSelf.spec.reward.workers)||self.spec.reward.workers==oldSelf.spec.reward.workers'
          message: 'spec.reward.workers cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.reward.workerMemoryGib)||!has(oldSelf.spec.reward.workerMemoryGib)||self.spec.reward.workerMemoryGib==oldSelf.spec.reward.workerMemoryGib'
          message: 'spec.reward.workerMemoryGib cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||(has(self.spec.code)?has(oldSelf.spec.code)&&!(false in [!has(self.spec.code.path)||!has(oldSelf.spec.code.path)||self.spec.code.path==oldSelf.spec.code.path,(has(self.spec.code.configMap)?has(oldSelf.spec.code.configMap)&&self.spec.code.configMap==oldSelf.spec.code.configMap:!has(oldSelf.spec.code.configMap)),self.spec.code.volume==oldSelf.spec.code.volume]):!has(oldSelf.spec.code))'
          message: 'spec.code cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.environment)||!has(oldSelf.spec.environment)||!has(self.spec.environment.tools)||!has(oldSelf.spec.environment.tools)||self.spec.environment.tools==oldSelf.spec.environment.tools'
          message: spec.environment.tools cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.environment)||!has(oldSelf.spec.environment)||!has(self.spec.environment.class)||!has(oldSelf.spec.environment.class)||self.spec.environment.class==oldSelf.spec.environment.class'
          message: spec.environment.class cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.environment)||!has(oldSelf.spec.environment)||!has(self.spec.environment.agent)||!has(oldSelf.spec.environment.agent)||self.spec.environment.agent==oldSelf.spec.environment.agent'
          message: spec.environment.agent cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.environment)||!has(oldSelf.spec.environment)||self.spec.environment.models==oldSelf.spec.environment.models'
          message: 'spec.environment.models cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.environment)||!has(oldSelf.spec.environment)||!has(self.spec.environment.maxTurns)||!has(oldSelf.spec.environment.maxTurns)||self.spec.environment.maxTurns==oldSelf.spec.environment.maxTurns'
          message: spec.environment.maxTurns cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.environment)||!has(oldSelf.spec.environment)||!has(self.spec.environment.stepTimeoutSeconds)||!has(oldSelf.spec.environment.stepTimeoutSeconds)||self.spec.environment.stepTimeoutSeconds==oldSelf.spec.environment.stepTimeoutSeconds'
          message: 'spec.environment.stepTimeoutSeconds cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.environment)||!has(oldSelf.spec.environment)||!has(self.spec.environment.maxToolResultTokens)||!has(oldSelf.spec.environment.maxToolResultTokens)||self.spec.environment.maxToolResultTokens==oldSelf.spec.environment.maxToolResultTokens'
          message: spec.environment.maxToolResultTokens cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.environment)||!has(oldSelf.spec.environment)||(has(self.spec.environment.concurrency)?has(oldSelf.spec.environment.concurrency)&&self.spec.environment.concurrency==oldSelf.spec.environment.concurrency:!has(oldSelf.spec.environment.concurrency))'
          message: 'spec.environment.concurrency cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.environment)||!has(oldSelf.spec.environment)||!has(self.spec.environment.workerMemoryGib)||!has(oldSelf.spec.environment.workerMemoryGib)||self.spec.environment.workerMemoryGib==oldSelf.spec.environment.workerMemoryGib'
          message: 'spec.environment.workerMemoryGib cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.dataset)||!has(oldSelf.spec.sft.dataset)||self.spec.sft.dataset.path==oldSelf.spec.sft.dataset.path,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.dataset)||!has(oldSelf.spec.sft.dataset)||!has(self.spec.sft.dataset.config)||!has(oldSelf.spec.sft.dataset.config)||self.spec.sft.dataset.config==oldSelf.spec.sft.dataset.config,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.dataset)||!has(oldSelf.spec.sft.dataset)||!has(self.spec.sft.dataset.split)||!has(oldSelf.spec.sft.dataset.split)||self.spec.sft.dataset.split==oldSelf.spec.sft.dataset.split,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.dataset)||!has(oldSelf.spec.sft.dataset)||!has(self.spec.sft.dataset.promptField)||!has(oldSelf.spec.sft.dataset.promptField)||self.spec.sft.dataset.promptField==oldSelf.spec.sft.dataset.promptField,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.dataset)||!has(oldSelf.spec.sft.dataset)||!has(self.spec.sft.dataset.answerField)||!has(oldSelf.spec.sft.dataset.answerField)||self.spec.sft.dataset.answerField==oldSelf.spec.sft.dataset.answerField,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.dataset)||!has(oldSelf.spec.sft.dataset)||!has(self.spec.sft.dataset.idField)||!has(oldSelf.spec.sft.dataset.idField)||self.spec.sft.dataset.idField==oldSelf.spec.sft.dataset.idField,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.dataset)||!has(oldSelf.spec.sft.dataset)||!has(self.spec.sft.dataset.imageField)||!has(oldSelf.spec.sft.dataset.imageField)||self.spec.sft.dataset.imageField==oldSelf.spec.sft.dataset.imageField,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.dataset)||!has(oldSelf.spec.sft.dataset)||!has(self.spec.sft.dataset.limit)||!has(oldSelf.spec.sft.dataset.limit)||self.spec.sft.dataset.limit==oldSelf.spec.sft.dataset.limit,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.responseField)||!has(oldSelf.spec.sft.responseField)||self.spec.sft.responseField==oldSelf.spec.sft.responseField,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.contextFields)||!has(oldSelf.spec.sft.contextFields)||self.spec.sft.contextFields==oldSelf.spec.sft.contextFields,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.reasoningField)||!has(oldSelf.spec.sft.reasoningField)||self.spec.sft.reasoningField==oldSelf.spec.sft.reasoningField,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.verdictFields)||!has(oldSelf.spec.sft.verdictFields)||self.spec.sft.verdictFields==oldSelf.spec.sft.verdictFields,!has(self.spec.sft)||!has(oldSelf.spec.sft)||self.spec.sft.steps==oldSelf.spec.sft.steps,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.batchSize)||!has(oldSelf.spec.sft.batchSize)||self.spec.sft.batchSize==oldSelf.spec.sft.batchSize,!has(self.spec.sft)||!has(oldSelf.spec.sft)||!has(self.spec.sft.learningRate)||!has(oldSelf.spec.sft.learningRate)||self.spec.sft.learningRate==oldSelf.spec.sft.learningRate])'
          message: spec.sft cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.name)||!has(oldSelf.spec.algorithm.name)||self.spec.algorithm.name==oldSelf.spec.algorithm.name'
          message: spec.algorithm.name cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.baseline)||!has(oldSelf.spec.algorithm.baseline)||self.spec.algorithm.baseline==oldSelf.spec.algorithm.baseline'
          message: spec.algorithm.baseline cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.maxIterations)||!has(oldSelf.spec.algorithm.maxIterations)||self.spec.algorithm.maxIterations==oldSelf.spec.algorithm.maxIterations'
          message: spec.algorithm.maxIterations cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.samplesPerIteration)||!has(oldSelf.spec.algorithm.samplesPerIteration)||self.spec.algorithm.samplesPerIteration==oldSelf.spec.algorithm.samplesPerIteration'
          message: spec.algorithm.samplesPerIteration cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.promptsPerIteration)||!has(oldSelf.spec.algorithm.promptsPerIteration)||self.spec.algorithm.promptsPerIteration==oldSelf.spec.algorithm.promptsPerIteration'
          message: spec.algorithm.promptsPerIteration cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.updatesPerIteration)||!has(oldSelf.spec.algorithm.updatesPerIteration)||self.spec.algorithm.updatesPerIteration==oldSelf.spec.algorithm.updatesPerIteration'
          message: spec.algorithm.updatesPerIteration cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.weights)||!has(oldSelf.spec.algorithm.weights)||self.spec.algorithm.weights==oldSelf.spec.algorithm.weights'
          message: spec.algorithm.weights cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.maskTruncated)||!has(oldSelf.spec.algorithm.maskTruncated)||self.spec.algorithm.maskTruncated==oldSelf.spec.algorithm.maskTruncated'
          message: spec.algorithm.maskTruncated cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.loss)||!has(oldSelf.spec.algorithm.loss)||self.spec.algorithm.loss==oldSelf.spec.algorithm.loss'
          message: spec.algorithm.loss cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.advantage)||!has(oldSelf.spec.algorithm.advantage)||self.spec.algorithm.advantage==oldSelf.spec.algorithm.advantage'
          message: spec.algorithm.advantage cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.teacher)||!has(oldSelf.spec.algorithm.teacher)||!has(self.spec.algorithm.teacher.path)||!has(oldSelf.spec.algorithm.teacher.path)||self.spec.algorithm.teacher.path==oldSelf.spec.algorithm.teacher.path'
          message: spec.algorithm.teacher.path cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.teacher)||!has(oldSelf.spec.algorithm.teacher)||!has(self.spec.algorithm.teacher.revision)||!has(oldSelf.spec.algorithm.teacher.revision)||self.spec.algorithm.teacher.revision==oldSelf.spec.algorithm.teacher.revision'
          message: spec.algorithm.teacher.revision cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.algorithm.teacher)||!has(oldSelf.spec.algorithm.teacher)||(has(self.spec.algorithm.teacher.url)?has(oldSelf.spec.algorithm.teacher.url)&&self.spec.algorithm.teacher.url==oldSelf.spec.algorithm.teacher.url:!has(oldSelf.spec.algorithm.teacher.url))'
          message: 'spec.algorithm.teacher.url cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.teacher)||!has(oldSelf.spec.algorithm.teacher)||!has(self.spec.algorithm.teacher.model)||!has(oldSelf.spec.algorithm.teacher.model)||self.spec.algorithm.teacher.model==oldSelf.spec.algorithm.teacher.model'
          message: spec.algorithm.teacher.model cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.teacher)||!has(oldSelf.spec.algorithm.teacher)||!has(self.spec.algorithm.teacher.weight)||!has(oldSelf.spec.algorithm.teacher.weight)||self.spec.algorithm.teacher.weight==oldSelf.spec.algorithm.teacher.weight'
          message: spec.algorithm.teacher.weight cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.teacher)||!has(oldSelf.spec.algorithm.teacher)||!has(self.spec.algorithm.teacher.clip)||!has(oldSelf.spec.algorithm.teacher.clip)||self.spec.algorithm.teacher.clip==oldSelf.spec.algorithm.teacher.clip'
          message: spec.algorithm.teacher.clip cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.algorithm.teacher)||!has(oldSelf.spec.algorithm.teacher)||(has(self.spec.algorithm.teacher.sizeRatio)?has(oldSelf.spec.algorithm.teacher.sizeRatio)&&self.spec.algorithm.teacher.sizeRatio==oldSelf.spec.algorithm.teacher.sizeRatio:!has(oldSelf.spec.algorithm.teacher.sizeRatio))'
          message: 'spec.algorithm.teacher.sizeRatio cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.rewardWeight)||!has(oldSelf.spec.algorithm.rewardWeight)||self.spec.algorithm.rewardWeight==oldSelf.spec.algorithm.rewardWeight'
          message: spec.algorithm.rewardWeight cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.clipLow)||!has(oldSelf.spec.algorithm.clipLow)||self.spec.algorithm.clipLow==oldSelf.spec.algorithm.clipLow'
          message: spec.algorithm.clipLow cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.clipHigh)||!has(oldSelf.spec.algorithm.clipHigh)||self.spec.algorithm.clipHigh==oldSelf.spec.algorithm.clipHigh'
          message: spec.algorithm.clipHigh cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.dualClip)||!has(oldSelf.spec.algorithm.dualClip)||self.spec.algorithm.dualClip==oldSelf.spec.algorithm.dualClip'
          message: spec.algorithm.dualClip cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.cispoCap)||!has(oldSelf.spec.algorithm.cispoCap)||self.spec.algorithm.cispoCap==oldSelf.spec.algorithm.cispoCap'
          message: spec.algorithm.cispoCap cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.maskMismatchAbove)||!has(oldSelf.spec.algorithm.maskMismatchAbove)||self.spec.algorithm.maskMismatchAbove==oldSelf.spec.algorithm.maskMismatchAbove'
          message: spec.algorithm.maskMismatchAbove cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.klCoefficient)||!has(oldSelf.spec.algorithm.klCoefficient)||self.spec.algorithm.klCoefficient==oldSelf.spec.algorithm.klCoefficient'
          message: spec.algorithm.klCoefficient cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.algorithm.replay.responsesPerIteration)||!has(oldSelf.spec.algorithm.replay.responsesPerIteration)||self.spec.algorithm.replay.responsesPerIteration==oldSelf.spec.algorithm.replay.responsesPerIteration,!has(self.spec.algorithm.replay.maxAge)||!has(oldSelf.spec.algorithm.replay.maxAge)||self.spec.algorithm.replay.maxAge==oldSelf.spec.algorithm.replay.maxAge])'
          message: spec.algorithm.replay cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.oldLogprobs)||!has(oldSelf.spec.algorithm.oldLogprobs)||self.spec.algorithm.oldLogprobs==oldSelf.spec.algorithm.oldLogprobs'
          message: spec.algorithm.oldLogprobs cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.importanceCap)||!has(oldSelf.spec.algorithm.importanceCap)||self.spec.algorithm.importanceCap==oldSelf.spec.algorithm.importanceCap'
          message: spec.algorithm.importanceCap cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.maxStaleness)||!has(oldSelf.spec.algorithm.maxStaleness)||self.spec.algorithm.maxStaleness==oldSelf.spec.algorithm.maxStaleness'
          message: spec.algorithm.maxStaleness cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.algorithm.seed)||!has(oldSelf.spec.algorithm.seed)||self.spec.algorithm.seed==oldSelf.spec.algorithm.seed'
          message: spec.algorithm.seed cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.allocation.policy)||!has(oldSelf.spec.allocation.policy)||self.spec.allocation.policy==oldSelf.spec.allocation.policy,!has(self.spec.allocation.samplesPerPrompt)||!has(oldSelf.spec.allocation.samplesPerPrompt)||self.spec.allocation.samplesPerPrompt==oldSelf.spec.allocation.samplesPerPrompt,(has(self.spec.allocation.prices)?has(oldSelf.spec.allocation.prices)&&self.spec.allocation.prices==oldSelf.spec.allocation.prices:!has(oldSelf.spec.allocation.prices)),!has(self.spec.allocation.groupSize)||!has(oldSelf.spec.allocation.groupSize)||self.spec.allocation.groupSize==oldSelf.spec.allocation.groupSize,!has(self.spec.allocation.exploration)||!has(oldSelf.spec.allocation.exploration)||self.spec.allocation.exploration==oldSelf.spec.allocation.exploration,!has(self.spec.allocation.pilotSamples)||!has(oldSelf.spec.allocation.pilotSamples)||self.spec.allocation.pilotSamples==oldSelf.spec.allocation.pilotSamples,!has(self.spec.allocation.revisitPilotSamples)||!has(oldSelf.spec.allocation.revisitPilotSamples)||self.spec.allocation.revisitPilotSamples==oldSelf.spec.allocation.revisitPilotSamples,!has(self.spec.allocation.pilotReuse)||!has(oldSelf.spec.allocation.pilotReuse)||self.spec.allocation.pilotReuse==oldSelf.spec.allocation.pilotReuse,!has(self.spec.allocation.minSamples)||!has(oldSelf.spec.allocation.minSamples)||self.spec.allocation.minSamples==oldSelf.spec.allocation.minSamples,!has(self.spec.allocation.maxSamples)||!has(oldSelf.spec.allocation.maxSamples)||self.spec.allocation.maxSamples==oldSelf.spec.allocation.maxSamples,!has(self.spec.allocation.alpha)||!has(oldSelf.spec.allocation.alpha)||self.spec.allocation.alpha==oldSelf.spec.allocation.alpha,!has(self.spec.allocation.beta)||!has(oldSelf.spec.allocation.beta)||self.spec.allocation.beta==oldSelf.spec.allocation.beta,!(false
            in [!has(self.spec.allocation.prior.source)||!has(oldSelf.spec.allocation.prior.source)||self.spec.allocation.prior.source==oldSelf.spec.allocation.prior.source,!has(self.spec.allocation.prior.accepted)||!has(oldSelf.spec.allocation.prior.accepted)||self.spec.allocation.prior.accepted==oldSelf.spec.allocation.prior.accepted,!has(self.spec.allocation.prior.rejected)||!has(oldSelf.spec.allocation.prior.rejected)||self.spec.allocation.prior.rejected==oldSelf.spec.allocation.prior.rejected]),(has(self.spec.allocation.knownRates)?has(oldSelf.spec.allocation.knownRates)&&!(false
            in [!has(self.spec.allocation.knownRates.column)||!has(oldSelf.spec.allocation.knownRates.column)||self.spec.allocation.knownRates.column==oldSelf.spec.allocation.knownRates.column,!has(self.spec.allocation.knownRates.path)||!has(oldSelf.spec.allocation.knownRates.path)||self.spec.allocation.knownRates.path==oldSelf.spec.allocation.knownRates.path,!has(self.spec.allocation.knownRates.samples)||!has(oldSelf.spec.allocation.knownRates.samples)||self.spec.allocation.knownRates.samples==oldSelf.spec.allocation.knownRates.samples]):!has(oldSelf.spec.allocation.knownRates)),!has(self.spec.allocation.discount)||!has(oldSelf.spec.allocation.discount)||self.spec.allocation.discount==oldSelf.spec.allocation.discount,!has(self.spec.allocation.memory)||!has(oldSelf.spec.allocation.memory)||self.spec.allocation.memory==oldSelf.spec.allocation.memory,!(false
            in [!has(self.spec.allocation.gradNorm.parameters)||!has(oldSelf.spec.allocation.gradNorm.parameters)||self.spec.allocation.gradNorm.parameters==oldSelf.spec.allocation.gradNorm.parameters,!has(self.spec.allocation.gradNorm.source)||!has(oldSelf.spec.allocation.gradNorm.source)||self.spec.allocation.gradNorm.source==oldSelf.spec.allocation.gradNorm.source,!has(self.spec.allocation.gradNorm.smoothing)||!has(oldSelf.spec.allocation.gradNorm.smoothing)||self.spec.allocation.gradNorm.smoothing==oldSelf.spec.allocation.gradNorm.smoothing]),!has(self.spec.allocation.measureVariance)||!has(oldSelf.spec.allocation.measureVariance)||self.spec.allocation.measureVariance==oldSelf.spec.allocation.measureVariance,!has(self.spec.allocation.parity)||!has(oldSelf.spec.allocation.parity)||self.spec.allocation.parity==oldSelf.spec.allocation.parity])'
          message: spec.allocation cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [(has(self.spec.rollout.image)?has(oldSelf.spec.rollout.image)&&self.spec.rollout.image==oldSelf.spec.rollout.image:!has(oldSelf.spec.rollout.image)),(has(self.spec.learner.image)?has(oldSelf.spec.learner.image)&&self.spec.learner.image==oldSelf.spec.learner.image:!has(oldSelf.spec.learner.image)),(has(self.spec.allocator.image)?has(oldSelf.spec.allocator.image)&&self.spec.allocator.image==oldSelf.spec.allocator.image:!has(oldSelf.spec.allocator.image))])'
          message: 'spec.*.image cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [(has(self.spec.rollout.imagePullPolicy)?has(oldSelf.spec.rollout.imagePullPolicy)&&self.spec.rollout.imagePullPolicy==oldSelf.spec.rollout.imagePullPolicy:!has(oldSelf.spec.rollout.imagePullPolicy)),(has(self.spec.learner.imagePullPolicy)?has(oldSelf.spec.learner.imagePullPolicy)&&self.spec.learner.imagePullPolicy==oldSelf.spec.learner.imagePullPolicy:!has(oldSelf.spec.learner.imagePullPolicy)),(has(self.spec.allocator.imagePullPolicy)?has(oldSelf.spec.allocator.imagePullPolicy)&&self.spec.allocator.imagePullPolicy==oldSelf.spec.allocator.imagePullPolicy:!has(oldSelf.spec.allocator.imagePullPolicy))])'
          message: 'spec.*.imagePullPolicy cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.imagePullSecrets==oldSelf.spec.rollout.imagePullSecrets,self.spec.learner.imagePullSecrets==oldSelf.spec.learner.imagePullSecrets,self.spec.allocator.imagePullSecrets==oldSelf.spec.allocator.imagePullSecrets])'
          message: 'spec.*.imagePullSecrets cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.resources==oldSelf.spec.rollout.resources,self.spec.learner.resources==oldSelf.spec.learner.resources,self.spec.allocator.resources==oldSelf.spec.allocator.resources])'
          message: 'spec.*.resources cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.env==oldSelf.spec.rollout.env,self.spec.learner.env==oldSelf.spec.learner.env,self.spec.allocator.env==oldSelf.spec.allocator.env])'
          message: 'spec.*.env cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.envFrom==oldSelf.spec.rollout.envFrom,self.spec.learner.envFrom==oldSelf.spec.learner.envFrom,self.spec.allocator.envFrom==oldSelf.spec.allocator.envFrom])'
          message: 'spec.*.envFrom cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.nodeSelector==oldSelf.spec.rollout.nodeSelector,self.spec.learner.nodeSelector==oldSelf.spec.learner.nodeSelector,self.spec.allocator.nodeSelector==oldSelf.spec.allocator.nodeSelector])'
          message: 'spec.*.nodeSelector cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.tolerations==oldSelf.spec.rollout.tolerations,self.spec.learner.tolerations==oldSelf.spec.learner.tolerations,self.spec.allocator.tolerations==oldSelf.spec.allocator.tolerations])'
          message: 'spec.*.tolerations cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.affinity==oldSelf.spec.rollout.affinity,self.spec.learner.affinity==oldSelf.spec.learner.affinity,self.spec.allocator.affinity==oldSelf.spec.allocator.affinity])'
          message: 'spec.*.affinity cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.volumes==oldSelf.spec.rollout.volumes,self.spec.learner.volumes==oldSelf.spec.learner.volumes,self.spec.allocator.volumes==oldSelf.spec.allocator.volumes])'
          message: 'spec.*.volumes cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.volumeMounts==oldSelf.spec.rollout.volumeMounts,self.spec.learner.volumeMounts==oldSelf.spec.learner.volumeMounts,self.spec.allocator.volumeMounts==oldSelf.spec.allocator.volumeMounts])'
          message: 'spec.*.volumeMounts cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.securityContext==oldSelf.spec.rollout.securityContext,self.spec.learner.securityContext==oldSelf.spec.learner.securityContext,self.spec.allocator.securityContext==oldSelf.spec.allocator.securityContext])'
          message: 'spec.*.securityContext cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [(has(self.spec.rollout.priorityClassName)?has(oldSelf.spec.rollout.priorityClassName)&&self.spec.rollout.priorityClassName==oldSelf.spec.rollout.priorityClassName:!has(oldSelf.spec.rollout.priorityClassName)),(has(self.spec.learner.priorityClassName)?has(oldSelf.spec.learner.priorityClassName)&&self.spec.learner.priorityClassName==oldSelf.spec.learner.priorityClassName:!has(oldSelf.spec.learner.priorityClassName)),(has(self.spec.allocator.priorityClassName)?has(oldSelf.spec.allocator.priorityClassName)&&self.spec.allocator.priorityClassName==oldSelf.spec.allocator.priorityClassName:!has(oldSelf.spec.allocator.priorityClassName))])'
          message: 'spec.*.priorityClassName cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [(has(self.spec.rollout.schedulerName)?has(oldSelf.spec.rollout.schedulerName)&&self.spec.rollout.schedulerName==oldSelf.spec.rollout.schedulerName:!has(oldSelf.spec.rollout.schedulerName)),(has(self.spec.learner.schedulerName)?has(oldSelf.spec.learner.schedulerName)&&self.spec.learner.schedulerName==oldSelf.spec.learner.schedulerName:!has(oldSelf.spec.learner.schedulerName)),(has(self.spec.allocator.schedulerName)?has(oldSelf.spec.allocator.schedulerName)&&self.spec.allocator.schedulerName==oldSelf.spec.allocator.schedulerName:!has(oldSelf.spec.allocator.schedulerName))])'
          message: 'spec.*.schedulerName cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [(has(self.spec.rollout.maxUnavailable)?has(oldSelf.spec.rollout.maxUnavailable)&&self.spec.rollout.maxUnavailable==oldSelf.spec.rollout.maxUnavailable:!has(oldSelf.spec.rollout.maxUnavailable)),(has(self.spec.learner.maxUnavailable)?has(oldSelf.spec.learner.maxUnavailable)&&self.spec.learner.maxUnavailable==oldSelf.spec.learner.maxUnavailable:!has(oldSelf.spec.learner.maxUnavailable)),(has(self.spec.allocator.maxUnavailable)?has(oldSelf.spec.allocator.maxUnavailable)&&self.spec.allocator.maxUnavailable==oldSelf.spec.allocator.maxUnavailable:!has(oldSelf.spec.allocator.maxUnavailable))])'
          message: 'spec.*.maxUnavailable cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(false in [self.spec.rollout.podTemplate==oldSelf.spec.rollout.podTemplate,self.spec.learner.podTemplate==oldSelf.spec.learner.podTemplate,self.spec.allocator.podTemplate==oldSelf.spec.allocator.podTemplate])'
          message: 'spec.*.podTemplate cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.rollout.colocate)||!has(oldSelf.spec.rollout.colocate)||self.spec.rollout.colocate==oldSelf.spec.rollout.colocate'
          message: spec.rollout.colocate cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.rollout.maxResponseTokens)||!has(oldSelf.spec.rollout.maxResponseTokens)||self.spec.rollout.maxResponseTokens==oldSelf.spec.rollout.maxResponseTokens'
          message: spec.rollout.maxResponseTokens cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.rollout.temperature)||!has(oldSelf.spec.rollout.temperature)||self.spec.rollout.temperature==oldSelf.spec.rollout.temperature'
          message: spec.rollout.temperature cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.rollout.topP)||!has(oldSelf.spec.rollout.topP)||self.spec.rollout.topP==oldSelf.spec.rollout.topP'
          message: spec.rollout.topP cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.rollout.stop)||!has(oldSelf.spec.rollout.stop)||self.spec.rollout.stop==oldSelf.spec.rollout.stop'
          message: spec.rollout.stop cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.rollout.stopTokenIds)||!has(oldSelf.spec.rollout.stopTokenIds)||self.spec.rollout.stopTokenIds==oldSelf.spec.rollout.stopTokenIds'
          message: spec.rollout.stopTokenIds cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.rollout.concurrency)||!has(oldSelf.spec.rollout.concurrency)||self.spec.rollout.concurrency==oldSelf.spec.rollout.concurrency'
          message: 'spec.rollout.concurrency cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.rollout.requestTimeoutSeconds)||!has(oldSelf.spec.rollout.requestTimeoutSeconds)||self.spec.rollout.requestTimeoutSeconds==oldSelf.spec.rollout.requestTimeoutSeconds'
          message: 'spec.rollout.requestTimeoutSeconds cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.rollout.requestRetries)||!has(oldSelf.spec.rollout.requestRetries)||self.spec.rollout.requestRetries==oldSelf.spec.rollout.requestRetries'
          message: 'spec.rollout.requestRetries cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.rollout.sharedMemory)||!has(oldSelf.spec.rollout.sharedMemory)||self.spec.rollout.sharedMemory==oldSelf.spec.rollout.sharedMemory'
          message: 'spec.rollout.sharedMemory cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||self.spec.rollout.engineArgs==oldSelf.spec.rollout.engineArgs'
          message: 'spec.rollout.engineArgs cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.learner.replicas)||!has(oldSelf.spec.learner.replicas)||self.spec.learner.replicas==oldSelf.spec.learner.replicas'
          message: 'spec.learner.replicas cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.learner.processesPerNode)||!has(oldSelf.spec.learner.processesPerNode)||self.spec.learner.processesPerNode==oldSelf.spec.learner.processesPerNode'
          message: 'spec.learner.processesPerNode cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.learner.zeroStage)||!has(oldSelf.spec.learner.zeroStage)||self.spec.learner.zeroStage==oldSelf.spec.learner.zeroStage'
          message: 'spec.learner.zeroStage cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.learner.learningRate)||!has(oldSelf.spec.learner.learningRate)||self.spec.learner.learningRate==oldSelf.spec.learner.learningRate'
          message: spec.learner.learningRate cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.learner.stopOnCollapse)||!has(oldSelf.spec.learner.stopOnCollapse)||self.spec.learner.stopOnCollapse==oldSelf.spec.learner.stopOnCollapse'
          message: spec.learner.stopOnCollapse cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.learner.warmupSteps)||!has(oldSelf.spec.learner.warmupSteps)||self.spec.learner.warmupSteps==oldSelf.spec.learner.warmupSteps'
          message: spec.learner.warmupSteps cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.learner.learningRateSchedule)||!has(oldSelf.spec.learner.learningRateSchedule)||self.spec.learner.learningRateSchedule==oldSelf.spec.learner.learningRateSchedule'
          message: spec.learner.learningRateSchedule cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.learner.weightDecay)||!has(oldSelf.spec.learner.weightDecay)||self.spec.learner.weightDecay==oldSelf.spec.learner.weightDecay'
          message: spec.learner.weightDecay cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.learner.adamBetas)||!has(oldSelf.spec.learner.adamBetas)||self.spec.learner.adamBetas==oldSelf.spec.learner.adamBetas'
          message: spec.learner.adamBetas cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.learner.adamEpsilon)||!has(oldSelf.spec.learner.adamEpsilon)||self.spec.learner.adamEpsilon==oldSelf.spec.learner.adamEpsilon'
          message: spec.learner.adamEpsilon cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.learner.maxGradNorm)||!has(oldSelf.spec.learner.maxGradNorm)||self.spec.learner.maxGradNorm==oldSelf.spec.learner.maxGradNorm'
          message: spec.learner.maxGradNorm cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.learner.microBatchTokens)||!has(oldSelf.spec.learner.microBatchTokens)||self.spec.learner.microBatchTokens==oldSelf.spec.learner.microBatchTokens'
          message: 'spec.learner.microBatchTokens cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.learner.gradientCheckpointing)||!has(oldSelf.spec.learner.gradientCheckpointing)||self.spec.learner.gradientCheckpointing==oldSelf.spec.learner.gradientCheckpointing'
          message: 'spec.learner.gradientCheckpointing cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||(has(self.spec.learner.compile)?has(oldSelf.spec.learner.compile)&&self.spec.learner.compile==oldSelf.spec.learner.compile:!has(oldSelf.spec.learner.compile))'
          message: 'spec.learner.compile cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||(has(self.spec.learner.offloadActivations)?has(oldSelf.spec.learner.offloadActivations)&&self.spec.learner.offloadActivations==oldSelf.spec.learner.offloadActivations:!has(oldSelf.spec.learner.offloadActivations))'
          message: 'spec.learner.offloadActivations cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||(has(self.spec.learner.reduceOncePerUpdate)?has(oldSelf.spec.learner.reduceOncePerUpdate)&&self.spec.learner.reduceOncePerUpdate==oldSelf.spec.learner.reduceOncePerUpdate:!has(oldSelf.spec.learner.reduceOncePerUpdate))'
          message: 'spec.learner.reduceOncePerUpdate cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.learner.offload)||!has(oldSelf.spec.learner.offload)||self.spec.learner.offload==oldSelf.spec.learner.offload'
          message: 'spec.learner.offload cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.learner.deepspeed)||!has(oldSelf.spec.learner.deepspeed)||self.spec.learner.deepspeed==oldSelf.spec.learner.deepspeed'
          message: spec.learner.deepspeed cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.learner.sharedMemory)||!has(oldSelf.spec.learner.sharedMemory)||self.spec.learner.sharedMemory==oldSelf.spec.learner.sharedMemory'
          message: 'spec.learner.sharedMemory cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.learner.collectiveTimeoutSeconds)||!has(oldSelf.spec.learner.collectiveTimeoutSeconds)||self.spec.learner.collectiveTimeoutSeconds==oldSelf.spec.learner.collectiveTimeoutSeconds'
          message: 'spec.learner.collectiveTimeoutSeconds cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||self.spec.learner.reportTo==oldSelf.spec.learner.reportTo'
          message: 'spec.learner.reportTo cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.allocator.requestTimeoutSeconds)||!has(oldSelf.spec.allocator.requestTimeoutSeconds)||self.spec.allocator.requestTimeoutSeconds==oldSelf.spec.allocator.requestTimeoutSeconds'
          message: 'spec.allocator.requestTimeoutSeconds cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.weightSync.backend)||!has(oldSelf.spec.weightSync.backend)||self.spec.weightSync.backend==oldSelf.spec.weightSync.backend'
          message: 'spec.weightSync.backend cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.weightSync.medium)||!has(oldSelf.spec.weightSync.medium)||self.spec.weightSync.medium==oldSelf.spec.weightSync.medium'
          message: 'spec.weightSync.medium cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.weightSync.timeoutSeconds)||!has(oldSelf.spec.weightSync.timeoutSeconds)||self.spec.weightSync.timeoutSeconds==oldSelf.spec.weightSync.timeoutSeconds'
          message: 'spec.weightSync.timeoutSeconds cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.weightSync.paritySamples)||!has(oldSelf.spec.weightSync.paritySamples)||self.spec.weightSync.paritySamples==oldSelf.spec.weightSync.paritySamples'
          message: 'spec.weightSync.paritySamples cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||(has(self.spec.weightSync.parityTolerance)?has(oldSelf.spec.weightSync.parityTolerance)&&self.spec.weightSync.parityTolerance==oldSelf.spec.weightSync.parityTolerance:!has(oldSelf.spec.weightSync.parityTolerance))'
          message: 'spec.weightSync.parityTolerance cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!(false in [!has(self.spec.evaluation.everyIterations)||!has(oldSelf.spec.evaluation.everyIterations)||self.spec.evaluation.everyIterations==oldSelf.spec.evaluation.everyIterations,!has(self.spec.evaluation.beforeTraining)||!has(oldSelf.spec.evaluation.beforeTraining)||self.spec.evaluation.beforeTraining==oldSelf.spec.evaluation.beforeTraining,!has(self.spec.evaluation.datasets)||!has(oldSelf.spec.evaluation.datasets)||!(false
            in [self.spec.evaluation.datasets.map(e,e.name)==oldSelf.spec.evaluation.datasets.map(e,e.name),self.spec.evaluation.datasets.map(e,[has(e.path),has(e.config),has(e.split),has(e.promptField),has(e.answerField),has(e.idField),has(e.imageField),has(e.limit),has(e.source),has(e.rewards),has(e.holdOut),has(e.samples),has(e.passAt),has(e.temperature),has(e.topP),has(e.topK),has(e.maxResponseTokens)])!=oldSelf.spec.evaluation.datasets.map(e,[has(e.path),has(e.config),has(e.split),has(e.promptField),has(e.answerField),has(e.idField),has(e.imageField),has(e.limit),has(e.source),has(e.rewards),has(e.holdOut),has(e.samples),has(e.passAt),has(e.temperature),has(e.topP),has(e.topK),has(e.maxResponseTokens)])||self.spec.evaluation.datasets==oldSelf.spec.evaluation.datasets]),!has(self.spec.evaluation.metric)||!has(oldSelf.spec.evaluation.metric)||self.spec.evaluation.metric==oldSelf.spec.evaluation.metric,(has(self.spec.evaluation.stop)?has(oldSelf.spec.evaluation.stop)&&self.spec.evaluation.stop==oldSelf.spec.evaluation.stop:!has(oldSelf.spec.evaluation.stop))])'
          message: spec.evaluation cannot be changed after the start; change it back, rename, or delete a failed job
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||(has(self.spec.storage.existingClaim)?has(oldSelf.spec.storage.existingClaim)&&self.spec.storage.existingClaim==oldSelf.spec.storage.existingClaim:!has(oldSelf.spec.storage.existingClaim))'
          message: spec.storage.existingClaim cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.storage.size)||!has(oldSelf.spec.storage.size)||self.spec.storage.size==oldSelf.spec.storage.size'
          message: spec.storage.size cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||(has(self.spec.storage.storageClassName)?has(oldSelf.spec.storage.storageClassName)&&self.spec.storage.storageClassName==oldSelf.spec.storage.storageClassName:!has(oldSelf.spec.storage.storageClassName))'
          message: spec.storage.storageClassName cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.storage.accessModes)||!has(oldSelf.spec.storage.accessModes)||self.spec.storage.accessModes==oldSelf.spec.storage.accessModes'
          message: spec.storage.accessModes cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.storage.volume==oldSelf.spec.storage.volume'
          message: spec.storage.volume cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.storage.checkpointEveryIterations)||!has(oldSelf.spec.storage.checkpointEveryIterations)||self.spec.storage.checkpointEveryIterations==oldSelf.spec.storage.checkpointEveryIterations'
          message: spec.storage.checkpointEveryIterations cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!has(self.spec.storage.keepLast)||!has(oldSelf.spec.storage.keepLast)||self.spec.storage.keepLast==oldSelf.spec.storage.keepLast'
          message: 'spec.storage.keepLast cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.storage.keepBest)||!has(oldSelf.spec.storage.keepBest)||self.spec.storage.keepBest==oldSelf.spec.storage.keepBest'
          message: spec.storage.keepBest cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||!has(self.spec.storage.saveSamples)||!has(oldSelf.spec.storage.saveSamples)||self.spec.storage.saveSamples==oldSelf.spec.storage.saveSamples'
          message: spec.storage.saveSamples cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||(has(self.spec.storage.mirror)?has(oldSelf.spec.storage.mirror)&&!(false in [self.spec.storage.mirror.url==oldSelf.spec.storage.mirror.url,(has(self.spec.storage.mirror.endpoint)?has(oldSelf.spec.storage.mirror.endpoint)&&self.spec.storage.mirror.endpoint==oldSelf.spec.storage.mirror.endpoint:!has(oldSelf.spec.storage.mirror.endpoint)),!has(self.spec.storage.mirror.timeoutSeconds)||!has(oldSelf.spec.storage.mirror.timeoutSeconds)||self.spec.storage.mirror.timeoutSeconds==oldSelf.spec.storage.mirror.timeoutSeconds]):!has(oldSelf.spec.storage.mirror))'
          message: 'spec.storage.mirror cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||(has(self.spec.commonMetadata)?has(oldSelf.spec.commonMetadata)&&self.spec.commonMetadata==oldSelf.spec.commonMetadata:!has(oldSelf.spec.commonMetadata))'
          message: 'spec.commonMetadata cannot be changed while the job runs; set suspend: true first'
        - rule: '!has(oldSelf.status.startTime)||(has(self.spec.managedBy)?has(oldSelf.spec.managedBy)&&self.spec.managedBy==oldSelf.spec.managedBy:!has(oldSelf.spec.managedBy))'
          message: spec.managedBy cannot be changed after the start; change it back or use another name. To train further, use gvm resume. To start anew, delete the job and its claim
        - rule: '!has(oldSelf.status.startTime)||has(oldSelf.status.specDiffers)||self.spec.suspend||oldSelf.spec.suspend||!(has(self.spec.rollout.colocate)&&self.spec.rollout.colocate)||self.spec.rollout.replicas==oldSelf.spec.rollout.replicas'
          message: 'spec.rollout.replicas with colocate cannot be changed while the job runs; set suspend: true first'
