# The measurements of benchmarks/results/studies.md. studies.py describes the fields.

arithmetic: &raftpp
  job: examples/arithmetic.yaml
  seeds: [70, 71, 72, 73, 74]
  evaluation_samples: 4
  settings: &long {algorithm.maxIterations: 24, evaluation.everyIterations: 4}
  tuning: &tuning {learning_rates: [1.0e-4, 2.0e-4, 4.0e-4], seeds: [10], iterations: 12, margin: 0.02}
  designs:
    <<: &raftpp-designs
      gvm: {}
      # gvm draws 128 samples, but chooses prompts with longer responses. 170 samples cost about as many tokens.
      uniform-replay: &uniform-replay
        <<: &replay {algorithm.replay.responsesPerIteration: 256}
        algorithm.promptsPerIteration: 170
        allocation: {policy: uniform, samplesPerPrompt: 1}
      first_accept: &first_accept
        <<: *replay
        allocation: {policy: first_accept, samplesPerPrompt: 0.166, maxSamples: 8}
      pilot_commit:
        <<: *replay
        allocation: {policy: pilot_commit, samplesPerPrompt: 0.166, pilotSamples: 2, groupSize: 4}
      greso:
        <<: *replay
        allocation: {policy: greso, samplesPerPrompt: 0.166, groupSize: 4}
      dapo_filter:
        <<: *replay
        allocation: {policy: dapo_filter, samplesPerPrompt: 0.166, groupSize: 4}
      uniform-1: &uniform-1
        <<: &without-replay
          algorithm.maxIterations: 12
          evaluation.everyIterations: 3
          algorithm.replay.responsesPerIteration: 0
        algorithm.promptsPerIteration: 512
        allocation: {policy: uniform, samplesPerPrompt: 1}
      uniform-2: &uniform-2
        <<: *without-replay
        algorithm.promptsPerIteration: 256
        allocation: {policy: uniform, samplesPerPrompt: 2}
      uniform-4: &uniform-4
        <<: *without-replay
        algorithm.promptsPerIteration: 128
        allocation: {policy: uniform, samplesPerPrompt: 4}
      uniform-8: &uniform-8
        <<: *without-replay
        algorithm.promptsPerIteration: 64
        allocation: {policy: uniform, samplesPerPrompt: 8}
      gvm-paper: &gvm-paper
        algorithm.maxIterations: 12
        evaluation.everyIterations: 3
        algorithm.promptsPerIteration: 128
        allocation: &paper {policy: gvm_paper, schedule: two_stage, samplesPerPrompt: 4, pilotSamples: 2}
    # Without replay too, uniform sampling can have batches as small as those of gvm, and with them as many updates.
    uniform-1-small: &uniform-1-small
      <<: *uniform-replay
      algorithm.replay.responsesPerIteration: 0

arithmetic-stronger:
  <<: *raftpp
  seeds: [100, 101, 102, 103, 104]
  settings: {<<: *long, model.path: examples/arithmetic/stronger_policy}
  tuning: {<<: *tuning, margin: 0}
  designs:
    gvm: {}
    uniform-replay: *uniform-replay
    first_accept: *first_accept
    uniform-1: *uniform-1
    uniform-2: *uniform-2
    uniform-4: *uniform-4
    uniform-8: *uniform-8
    gvm-paper: *gvm-paper
    uniform-1-small: *uniform-1-small

countdown:
  <<: *raftpp
  job: examples/countdown.yaml
  designs:
    <<: *raftpp-designs
    # Here and on sorting gvm runs until it has as many tokens as the designs without replay, to get to their accuracy.
    gvm: {algorithm.maxIterations: 56, evaluation.everyIterations: 8}
    # Hard prompts do not have longer responses here, so all designs with replay draw 128 samples.
    uniform-replay: &uniform-128-replay
      <<: *uniform-replay
      algorithm.promptsPerIteration: 128
    first_accept:
      <<: *replay
      allocation: {policy: first_accept, samplesPerPrompt: 0.125, maxSamples: 8}
    pilot_commit:
      <<: *replay
      allocation: {policy: pilot_commit, samplesPerPrompt: 0.125, pilotSamples: 2, groupSize: 4}
    greso:
      <<: *replay
      allocation: {policy: greso, samplesPerPrompt: 0.125, groupSize: 4}
    dapo_filter:
      <<: *replay
      allocation: {policy: dapo_filter, samplesPerPrompt: 0.125, groupSize: 4}

sorting:
  <<: *raftpp
  job: examples/sorting.yaml
  designs:
    <<: *raftpp-designs
    gvm: {algorithm.maxIterations: 40, evaluation.everyIterations: 8}

sorting-grpo: &grpo
  job: examples/sorting.yaml
  seeds: [11, 12, 13, 14, 15]
  evaluation_samples: 4
  settings:
    algorithm.name: grpo
    algorithm.maxIterations: 10
    algorithm.promptsPerIteration: 256
    algorithm.replay.responsesPerIteration: 0
    learner.learningRate: 1.0e-4
    evaluation.everyIterations: 5
  tuning: &grpo-tuning {learning_rates: [5.0e-5, 1.0e-4, 2.0e-4], seeds: [10], iterations: 10}
  designs: &grpo-designs
    gvm:
      allocation.samplesPerPrompt: 2
    cures:
      allocation: {policy: cures, samplesPerPrompt: 2, groupSize: 4}
    bernoulli:
      allocation: {policy: bernoulli, samplesPerPrompt: 2, groupSize: 4}
    knapsack:
      allocation: {policy: knapsack, samplesPerPrompt: 2, groupSize: 4}
    pilot_commit:
      allocation: {policy: pilot_commit, samplesPerPrompt: 2, pilotSamples: 2, groupSize: 4}
    greso:
      allocation: {policy: greso, samplesPerPrompt: 2, groupSize: 4}
    dapo_filter:
      allocation: {policy: dapo_filter, samplesPerPrompt: 2, groupSize: 4}
    # There is no width 1, because GRPO compares the samples of a prompt with each other.
    uniform-2:
      allocation: {policy: uniform, samplesPerPrompt: 2}
    uniform-4:
      algorithm.promptsPerIteration: 128
      allocation: {policy: uniform, samplesPerPrompt: 4}
    uniform-8:
      algorithm.promptsPerIteration: 64
      allocation: {policy: uniform, samplesPerPrompt: 8}
    gvm-paper:
      algorithm.promptsPerIteration: 128
      allocation: *paper

countdown-grpo:
  <<: *grpo
  job: examples/countdown.yaml

arithmetic-grpo:
  <<: *grpo
  job: examples/arithmetic.yaml
  tuning: {<<: *grpo-tuning, margin: 0.02}
  designs:
    <<: *grpo-designs
    gvm-replay:
      <<: *replay
      allocation.samplesPerPrompt: 2
    # 155 prompts cost as many tokens as gvm.
    uniform-155x4: &uniform-155x4
      algorithm.promptsPerIteration: 155
      allocation: {policy: uniform, samplesPerPrompt: 4}
    uniform-155x4-replay:
      <<: [*uniform-155x4, *replay]

# Times can only be compared within one call on one machine, so these studies are short enough to repeat as a whole.
wall-time: &wall-time
  job: examples/arithmetic.yaml
  seeds: [90, 91, 92]
  evaluation_samples: 4
  settings: {algorithm.maxIterations: 12, evaluation.everyIterations: 3}
  designs: {gvm: {}, uniform-replay: *uniform-replay, uniform-1: *uniform-1, uniform-4: *uniform-4}

wall-time-countdown: &against-the-best-width
  <<: *wall-time
  job: examples/countdown.yaml
  seeds: [90, 91, 92, 93, 94]
  settings: {algorithm.maxIterations: 32, evaluation.everyIterations: 8}
  designs: {gvm: {}, uniform-2: *uniform-2}

wall-time-sorting:
  <<: *against-the-best-width
  job: examples/sorting.yaml
  settings: {algorithm.maxIterations: 24, evaluation.everyIterations: 6}
  designs: {gvm: {}, uniform-4: *uniform-4}

ablation: &ablation
  job: examples/arithmetic.yaml
  lab: true
  seeds: [80, 81, 82]
  evaluation_samples: 4
  settings: &short {algorithm.maxIterations: 16, evaluation.everyIterations: 8}
  designs:
    gvm: {}
    narrow: {<<: *replay, algorithm.promptsPerIteration: 32, allocation.samplesPerPrompt: 4}
    no-replay: {algorithm.replay.responsesPerIteration: 0}
    rounds: {<<: *replay, algorithm.promptsPerIteration: 128, allocation.samplesPerPrompt: 1}
    raft: {algorithm.name: raft}
    no-predictor: {allocation.prior.source: population}
    token-budget: {allocation.tokensPerPrompt: 5.6}
    no-memory: {allocation.memory: 1.0e-6}
    no-exploration: {allocation.exploration: 0}
    overlap: {algorithm.maxStaleness: 1}
    overlap-2: {algorithm.maxStaleness: 2, storage.checkpointEveryIterations: 8}
    overlap-4: {algorithm.maxStaleness: 4, storage.checkpointEveryIterations: 8}
    paper-lagged: &paper-lagged {<<: *replay, algorithm.promptsPerIteration: 32, allocation: *paper}
    paper-current: {<<: *paper-lagged, allocation.gradNorm.source: current}

few-updates: &limit
  <<: *ablation
  settings: {<<: *short, algorithm.updatesPerIteration: 1}
  designs: {gvm: {}, uniform-replay: *uniform-replay}

small-pool:
  <<: *limit
  settings:
    <<: *short
    dataset.limit: 256
    algorithm.promptsPerIteration: 256
    allocation.samplesPerPrompt: 0.5
  designs:
    gvm: {}
    uniform-replay: *uniform-replay
    greso:
      <<: *replay
      allocation: {policy: greso, samplesPerPrompt: 0.664, groupSize: 4}
    uniform-4-replay:
      <<: *replay
      algorithm.promptsPerIteration: 42
      allocation: {policy: uniform, samplesPerPrompt: 4}

lucky-verifier:
  <<: *limit
  settings:
    <<: *short
    dataset.answerField: prompt
    reward: {type: python, function: "benchmarks.convergence.lucky_verifier:verify"}

skills:
  job: examples/skills.yaml
  lab: true
  seeds: [70, 71, 72]
  evaluation_samples: 4
  settings: {algorithm.maxIterations: 32, evaluation.everyIterations: 4}
  designs: {gvm: {}, uniform-replay: *uniform-128-replay}

word-problems:
  job: examples/word-problems.yaml
  seeds: [70]
  evaluation_samples: 2
  settings:                                 # without a price for the predictor
    algorithm.replay.responsesPerIteration: 128
    allocation.cost: generated
    rollout.engineArgs: {}
    learner.microBatchTokens: 4096
  designs:
    gvm: {algorithm.promptsPerIteration: 512, allocation.samplesPerPrompt: 0.25}
    uniform: {algorithm.promptsPerIteration: 128, allocation: {policy: uniform, samplesPerPrompt: 1}}

# Total cost. All designs decide at GPU-like prices. With replay an iteration costs about twice as much, so those runs
# are half as long.
cost-arithmetic: &cost
  job: examples/arithmetic.yaml
  lab: true
  seeds: [220, 221, 222, 223, 224]
  greedy: true
  settings: &priced
    algorithm.maxIterations: 12
    evaluation.everyIterations: 4
    storage.checkpointEveryIterations: 12
    allocation.cost: total
    allocation.prices: &gpu-like {prefilled: 0.62, trained: 3.1}
  tuning: &short-tuning {learning_rates: [1.0e-4, 2.0e-4, 4.0e-4], seeds: [209], iterations: 6}
  designs: &raftpp-by-cost
    gvm: {}
    uniform-1: &one-each
      algorithm.promptsPerIteration: 128
      allocation.policy: uniform
      allocation.samplesPerPrompt: 1
    uniform-replay: &with-replay
      <<: *one-each
      algorithm.replay.responsesPerIteration: 128
      algorithm.maxIterations: 6
      evaluation.everyIterations: 3

# A saving below 1 can only be measured if gvm runs until it has cost more than its baselines.
cost-countdown: &longer
  <<: *cost
  job: examples/countdown.yaml
  designs: {<<: *raftpp-by-cost, gvm: {algorithm.maxIterations: 20}}

cost-sorting: &lower-rates
  <<: *longer
  job: examples/sorting.yaml
  tuning: {<<: *short-tuning, learning_rates: [5.0e-5, 1.0e-4, 2.0e-4]}

# Seeds differ by more than designs or rates do here, so there are more of them.
cost-nine:
  <<: *lower-rates
  job: examples/nine.yaml
  seeds: [220, 221, 222, 223, 224, 225, 226, 227, 228, 229]
  tuning: {learning_rates: [5.0e-5, 1.0e-4, 2.0e-4], seeds: [205, 206, 207, 208, 209], iterations: 6}

# Much of that spread is the evaluation's. This has the rates that were chosen there, new seeds, and four times the
# samples in fewer evaluations.
cost-nine-precise:
  <<: *cost
  job: examples/nine.yaml
  seeds: [230, 231, 232, 233, 234, 235, 236, 237, 238, 239, 240, 241]
  evaluation_samples: 8
  start: [gvm, 230]
  settings: {<<: *priced, evaluation.everyIterations: 12, learner.learningRate: 1.0e-4}
  tuning: null
  designs:
    gvm: {algorithm.maxIterations: 16}
    uniform-1: *one-each
    uniform-replay: {<<: *with-replay, evaluation.everyIterations: 6, learner.learningRate: 2.0e-4}
    # What gvm would do if it decided on replay as the better baseline does.
    gvm-replay:
      algorithm.replay.responsesPerIteration: 128
      algorithm.maxIterations: 8
      evaluation.everyIterations: 6
      learner.learningRate: 2.0e-4
    # Between the two: about as many stored responses as an iteration accepts.
    gvm-less-replay: {algorithm.replay.responsesPerIteration: 48, evaluation.everyIterations: 8}
  comparisons:
  - [gvm, uniform-1]
  - [gvm, uniform-replay]
  - [gvm-less-replay, uniform-replay]
  - [gvm-replay, uniform-replay]

cost-calculator: &calculator
  <<: *cost
  job: examples/calculator.yaml
  lab: false
  seeds: [210, 211, 212, 213, 214]

# Tuning could not tell the rates apart for replay, so it also runs at the rate of gvm.
cost-calculator-same-rate:
  <<: *calculator
  tuning: null
  designs: {gvm: {}, uniform-replay: *with-replay}

baselines-nine: &fitted
  job: examples/nine.yaml
  lab: true
  seeds: [200, 201, 202]
  greedy: true
  settings: *priced
  designs:
    gvm-weighted: {algorithm.name: grpo, algorithm.baseline: weighted}
    gvm-token: {algorithm.name: grpo, algorithm.baseline: token}
    grpo-4: &groups-of-4
      algorithm.name: grpo
      algorithm.promptsPerIteration: 32
      allocation.policy: uniform
      allocation.samplesPerPrompt: 4
    # At the job's rate, groups end below the initial model.
    grpo-4-half: {<<: *groups-of-4, learner.learningRate: 1.0e-4}
    grpo-4-quarter: {<<: *groups-of-4, learner.learningRate: 5.0e-5}
  comparisons: [[gvm-weighted, grpo-4-quarter], [gvm-token, grpo-4-quarter]]

baselines-sorting:
  <<: *fitted
  job: examples/sorting.yaml
  designs:
    gvm-weighted: {algorithm.name: grpo, algorithm.baseline: weighted, learner.learningRate: 1.0e-4}
    gvm-token: {algorithm.name: grpo, algorithm.baseline: token, learner.learningRate: 1.0e-4}
    grpo-4: {<<: *groups-of-4, learner.learningRate: 1.0e-4}
  comparisons: [[gvm-weighted, grpo-4], [gvm-token, grpo-4]]

# A pretrained model; these need --data.
pretrained:
  job: benchmarks/word-problems.yaml
  seeds: [300, 301, 302, 303, 304]
  fewer_seeds: {paper: 3, paper-grpo: 3}
  greedy: true
  start: [gvm-weighted, 300]
  settings: {allocation.cost: total, allocation.prices: *gpu-like}
  tuning:
    learning_rates: [6.0e-4, 1.2e-3]
    seeds: [298]
    iterations: 8
    by: training
    margin: 0.03                            # about a standard error of 256 samples
    lab: false
    designs: [gvm, uniform-8, uniform-4-tuned, uniform-4-replay-tuned, gvm-weighted-tuned, grpo-4, grpo-8, paper, paper-grpo]
  designs:
    gvm:
      <<: &chosen {algorithm.promptsPerIteration: 256, allocation.policy: gvm, allocation.samplesPerPrompt: 0.25}
      learner.microBatchTokens: 512
      evaluation.everyIterations: 8
    uniform-8: {algorithm.promptsPerIteration: 8, allocation.samplesPerPrompt: 8, evaluation.everyIterations: 8}
    uniform-4: &broader
      algorithm.promptsPerIteration: 16
      allocation.samplesPerPrompt: 4
      learner.microBatchTokens: 512
      evaluation.everyIterations: 8
    # Tuning chooses the higher rate, which ends lower. A saving over it would flatter gvm.
    uniform-4-tuned: *broader
    # It replays about as many responses as an iteration accepts.
    uniform-4-replay: &replaying {<<: *broader, algorithm.replay.responsesPerIteration: 8}
    uniform-4-replay-tuned: *replaying
    gvm-weighted: &weighted {<<: *chosen, algorithm.name: grpo, algorithm.baseline: weighted}
    gvm-weighted-tuned: {<<: *weighted, evaluation.everyIterations: 8}
    grpo-4: &groups
      algorithm.name: grpo
      algorithm.promptsPerIteration: 16
      allocation.samplesPerPrompt: 4
      learner.microBatchTokens: 512         # it trains on more tokens, and would need more memory
      evaluation.everyIterations: 8
    grpo-8: {<<: *groups, algorithm.promptsPerIteration: 8, allocation.samplesPerPrompt: 8}
    paper: &with-pilot
      algorithm.promptsPerIteration: 8
      allocation:
        {policy: gvm_paper, schedule: two_stage, samplesPerPrompt: 8, pilotSamples: 4, gradNorm: {source: current}}
      learner.microBatchTokens: 512
      evaluation.everyIterations: 8
    paper-grpo: {<<: *with-pilot, algorithm.name: grpo, allocation.minSamples: 2}
  comparisons:
  - [gvm, uniform-8]
  - [gvm, uniform-4]
  - [gvm, uniform-4-replay]
  - [gvm, uniform-4-replay-tuned]
  - [uniform-4, uniform-8]
  - [uniform-4-replay, uniform-4]
  - [gvm-weighted, grpo-4]
  - [gvm-weighted, grpo-8]
  - [gvm-weighted-tuned, grpo-8]
  - [gvm, grpo-8]
  - [paper, uniform-8]
  - [paper-grpo, grpo-8]

distillation:
  job: benchmarks/word-problems.yaml
  seeds: [400, 401, 402]
  start: [grpo-8, 400]
  settings:
    model.path: HuggingFaceTB/SmolLM2-135M-Instruct
    model.revision: 12fd25f77366fa6b3b4b768ec3050bf629380bac
    allocation.prices: *gpu-like
    learner.microBatchTokens: 512
    weightSync.paritySamples: 1
    evaluation.everyIterations: 8
    evaluation.datasets: [{name: heldout, path: runs/data/eval.jsonl, idField: id, limit: 256}]
  designs:
    grpo-8: {algorithm.name: grpo, algorithm.promptsPerIteration: 8, allocation.samplesPerPrompt: 8}
    gvm_select:
      algorithm.promptsPerIteration: 512
      allocation.policy: gvm_select
      allocation.cost: total
      allocation.samplesPerPrompt: 0.125
    distillation: &taught
      algorithm.teacher: {path: HuggingFaceTB/SmolLM2-360M-Instruct, revision: a10cc1512eabd3dde888204e902eca88bddb4951}
      algorithm.rewardWeight: 0
      algorithm.maxIterations: 4
      algorithm.promptsPerIteration: 8
      algorithm.updatesPerIteration: 4
    # Only the first tokens of each response, for less than a fifth of either baseline's price.
    beginnings:
      <<: *taught
      algorithm.maxIterations: 5
      algorithm.promptsPerIteration: 4
      algorithm.updatesPerIteration: 2
      rollout.maxResponseTokens: 4
      evaluation.datasets: [{name: heldout, path: runs/data/eval.jsonl, idField: id, limit: 256, maxResponseTokens: 64}]
  comparisons:
  - [distillation, grpo-8]
  - [distillation, gvm_select]
  - [beginnings, grpo-8]
  - [beginnings, gvm_select]
