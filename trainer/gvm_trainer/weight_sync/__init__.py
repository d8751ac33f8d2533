"""Sends the learner's weights to the running rollout servers, and checks that they arrived."""

from gvm_trainer.weight_sync.contract import SyncResult, WeightSync, WeightSyncError
from gvm_trainer.weight_sync.nccl import NcclWeightSync
from gvm_trainer.weight_sync.staged import FilesystemWeightSync, HttpWeightSync

__all__ = [
    "FilesystemWeightSync",
    "HttpWeightSync",
    "NcclWeightSync",
    "SyncResult",
    "WeightSync",
    "WeightSyncError",
]
