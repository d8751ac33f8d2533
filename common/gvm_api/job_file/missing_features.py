"""Answers to the settings of other trainers that have no field here. Pure.

Their names often resemble an unrelated field, which a hint for misspellings would suggest.
"""

import re
from typing import Any, Final

_ANSWERS: Final = {
    "filtergroups|dynamicsampling|maxnumgenbatches": (
        "there is no dynamic sampling; allocation.policy gvm_auto chooses prompts whose groups are likely to be mixed"
    ),
    "entropy(coef|bonus|weight|loss|reg).*|entcoef": (
        "there is no entropy bonus; a higher algorithm.clipHigh slows the fall of entropy"
    ),
    "(use)?critic.*|value(model|head|losscoef.*)|vfcoef|cliprangevalue|gae(lambda)?|lam": (
        "there is no critic; algorithm.baseline weighted fits a baseline for each prompt"
    ),
    "(num)?ppoepochs|numiterations": (
        "each sample is used in one update; see algorithm.updatesPerIteration and algorithm.maxIterations"
    ),
    "(num|total|max)?(train)?epochs": "length is not counted in epochs; set algorithm.maxIterations or sft.steps",
    "optim(izer)?(name|type)?|.*8bit.*": (
        "the optimiser is always AdamW in 32 bits, at learner.learningRate; learner.offload or model.lora saves memory"
    ),
    ".*(sequence|context)parallel.*|(sp|cp)size": (
        "there is no sequence parallelism; learner.offloadActivations allows longer sequences"
    ),
    ".*expert(model|tensor)?parallel.*|epsize": (
        "the learner has no expert parallelism; learner.zeroStage 3 shards the experts, and servers take "
        "enable-expert-parallel in rollout.engineArgs"
    ),
    ".*rout(er|ing)replay.*": "there is no routing replay; try algorithm.loss gspo and algorithm.maskMismatchAbove",
    "topk": "training samples from all tokens; an entry of evaluation.datasets can have topK",
    "numgenerations": "set allocation.samplesPerPrompt, with allocation.policy uniform",
    "advestimator": "set algorithm.name; there is no critic",
    "beta|klcoef|kllosscoef": "the weight of the KL penalty is algorithm.klCoefficient",
    "max(completion|response)length": "set rollout.maxResponseTokens, or that of an entry of evaluation.datasets",
    "lr": "set learner.learningRate, or sft.learningRate for that phase",
}
"""By a pattern for the setting's name, in lower case and without separators."""


def answer_to(name: str) -> str | None:
    """What we have in place of the feature that this setting belongs to. None if it names none of them."""
    plain = re.sub(r"[_-]", "", name).lower()
    return next((answer for pattern, answer in _ANSWERS.items() if re.fullmatch(pattern, plain)), None)


def answer_within(section: Any) -> str | None:
    """The first answer to a setting at any depth of another trainer's section, such as verl's `actor_rollout_ref`."""
    if not isinstance(section, dict):
        return None
    return next(filter(None, (answer_to(name) or answer_within(value) for name, value in section.items())), None)
