"""The method, from choosing a prompt to the weight of a sample. examples/arithmetic/method.py runs it on one page.

An iteration of the recommended job takes these steps:

1. Predict how likely each prompt is to give a useful group, from the results of similar prompts: `predictor`.
2. Decide by cost how many prompts the model reads for that, and how many samples a prompt gets: `tuning`.
3. Choose the prompts to sample. `selection` says what makes a group useful, and how strongly likely prompts are
   favoured. The formula runs in the allocator's process: see `gvm_allocator.allocation.select`.
4. Sample and judge the chosen prompts: `schedules.sequential`. The paper's pilot and plan are in `schedules.two_stage`.
5. Give each response an advantage: `estimator.algorithms` compares it with its group, and `baselines` with earlier
   iterations, which works for a single sample too.
6. Give each response its weight in the loss: `estimator.weighting`.

What learns from an iteration's updates does so as an `extension.Extension`.
"""
