"""Simulates what a policy does with a budget, without servers, models or torch.

`worlds` describes prompts and how the model learns, and `record` takes them from the iterations of a gvm run. `run`
lets the allocator's own code (`allocator`) spend a budget on them: `drawing` follows its rules, `errors` computes the
error of the gradient, and `figures` sums up. `jobs`, `setting` and `rates_file` read the options, and `experiment` runs
everything. `logged_rates` estimates the acceptance rates behind the counts of a run or a log.

With --log, `logged_world` draws prompts from the log, `log_simulation` runs jobs on them with the `learner`'s weights
and costs, `gains` scores the runs, and `log_report` shows them. `log_options` reads what the command was given.
"""
