"""The formats of checkpoints, and the releases that wrote them."""

FORMAT = 14
"""Version of a checkpoint's files, kept in loop.json. Raise it with every change to them, and convert the older
ones in this folder. A file that states none has format 0. Each format lacks what the later ones have added:

    format  release  added
    14      0.15.0   the task of the sampled iterations, how the reward is called, the tokens that constraints allowed,
                     the columns of an environment's settings, episodes' conversations, and no former best iteration
    13      0.14.0   open iterations as `sampled` and `planned`, whose prompts are named by ID
    12      0.13.0   `pins` in place of `conventions`, the questions kept for evaluation, graded rewards, open plans
    11      0.12.0   the levels and the ranges of rewards by source, and the group size so far
    10      0.11.0   recent rewards instead of their range, and which groups were useful
    9       0.10.0   the content hashes of sft's examples, a template's date, and prompts' tools and template arguments
    8       0.9.0    `conventions` in gvm_checkpoint.json
    7       0.8.0    sft and history.json
    6       0.7.0    checkpoints from a stop, and findings about answers
    5       0.6.0    recorded inputs, and the known rates themselves instead of their checksum
    4       0.5.0    job.yaml and run-id
    3       0.4.0    episodes, parts of rewards, mixtures, and another layout of stored responses
    2       0.3.0    the loss mask of rollouts
    1       0.2.0    a state by parameter name, instead of DeepSpeed's own files and ranks.pt
"""
