"""Reads the log of a training run into results per prompt and visit: of verl, of TRL, of gvm, or a table.

`records` streams the rows of a file. `responses` (verl and TRL), `gvm_run` and `table` turn them into visits, which
`log` collects in bounded memory. `reading` recognises the kind, and `matching` finds a job's prompts in it.
"""

from gvm_tasks.rollout_logs.log import RolloutLog, key_of
from gvm_tasks.rollout_logs.reading import read_log
from gvm_tasks.rollout_logs.responses import LoggedAcceptance

__all__ = ["LoggedAcceptance", "RolloutLog", "key_of", "read_log"]
