"""The GVMTrainingJob spec: one model that is CRD schema, validation and trainer configuration at once."""

from gvm_api.spec.allocation import AllocationSpec, GradNormSpec, KnownRatesSpec, PriorSpec
from gvm_api.spec.data import DatasetSpec, DataSpec, EvaluationDataset, EvaluationSpec
from gvm_api.spec.job import API_VERSION, KIND, OPERATOR, GVMTrainingJob, JobSpec
from gvm_api.spec.model import LoraSpec, ModelSpec
from gvm_api.spec.pods import PodSpec
from gvm_api.spec.policies import BUILT_IN, Family
from gvm_api.spec.reward import RewardSpec
from gvm_api.spec.roles import LearnerSpec, RolloutSpec
from gvm_api.spec.running import WeightSyncSpec
from gvm_api.spec.sft import SftSpec
from gvm_api.spec.training import MAX_PROMPTS, AlgorithmName, AlgorithmSpec

__all__ = [
    "API_VERSION",
    "BUILT_IN",
    "KIND",
    "MAX_PROMPTS",
    "OPERATOR",
    "AlgorithmName",
    "AlgorithmSpec",
    "AllocationSpec",
    "DataSpec",
    "DatasetSpec",
    "EvaluationDataset",
    "EvaluationSpec",
    "Family",
    "GVMTrainingJob",
    "GradNormSpec",
    "JobSpec",
    "KnownRatesSpec",
    "LearnerSpec",
    "LoraSpec",
    "ModelSpec",
    "PodSpec",
    "PriorSpec",
    "RewardSpec",
    "RolloutSpec",
    "SftSpec",
    "WeightSyncSpec",
]
