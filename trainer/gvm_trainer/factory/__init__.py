"""Chooses a job's baseline and extensions, and is the only part of the learner that imports `extensions`.

`engine` runs on every rank, and `training` on rank 0. `checks` needs no DeepSpeed, because `gvm validate` uses it.
"""
