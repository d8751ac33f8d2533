"""What gvm_auto saves, by the share of plain groups without a gradient. A model with 0.8M parameters adds numbers.

No prompt comes back, so only predictions can help; see `waste_data` for the mixtures. Every design draws 64 samples
per iteration without replay, and has its learning rate tuned in the same way. Curves are the exact probability of the
correct working, on the mixture that is trained on, so a design pays for any learnable kind that it neglects.
"""

from functools import partial

from benchmarks.studies.study import Design, Study, usual_settings
from benchmarks.studies.tasks.waste_data import MIXTURES, exact_figures, prepare
from tests.support.job_files import Settings

_WIDTHS = {"grpo": ("uniform-4", "uniform-2", "uniform-8"), "raftpp": ("uniform-1", "uniform-2", "uniform-8")}
_JOB: Settings = {
    "model": {"path": "$TASK/policy", "dtype": "float32"},
    # The chat template gives the same tokens, but takes longer.
    "dataset": {"useChatTemplate": False, "promptTemplate": "<|user|>{prompt}<|assistant|>", "maxPromptTokens": 32},
    "reward": {"type": "python", "function": "benchmarks.studies.waste_reward:reward", "workers": 1},
    "algorithm": {"maxIterations": 24, "updatesPerIteration": 1, "replay": {"responsesPerIteration": 0}},
    "rollout": {"maxResponseTokens": 74, "engineArgs": {"block-size": 16}},  # counted as on a GPU
    # The scale of the gradient depends on the design, and only Adam ignores it.
    "learner": {"adamEpsilon": 1e-15, "maxGradNorm": 1e6, "zeroStage": 0},
    "weightSync": {"paritySamples": 1},
}


def study_of(algorithm: str, mixture: str) -> Study:
    """The study of one algorithm on one of the mixtures."""
    usual, widths = usual_settings(algorithm), _WIDTHS[algorithm]
    designs = {name: Design(usual[name]) for name in (*widths, "gvm_auto")}
    if mixture == "high":
        kept = usual[widths[0]] | {"dataset.path": "$TASK/high-kept.jsonl"}
        designs[f"{widths[0]}+filtered"] = Design(kept, sets_targets=False)
    held_out = {"name": "heldout", "path": f"$TASK/{mixture}-heldout.jsonl", "temperature": 1.0}
    return Study(
        name=f"waste-{algorithm}-{mixture}",
        task="waste",
        prepare=prepare,
        job=_JOB
        | {
            "algorithm.name": algorithm,
            "dataset.path": f"$TASK/{mixture}.jsonl",
            "evaluation": {"everyIterations": 3, "datasets": [held_out]},
        },
        designs=designs,
        seeds=range(3200, 3212),
        sampler="lockstep",
        exact=partial(exact_figures, MIXTURES[mixture]),
        final={"sampled": {}},
        first_rate=5e-5,
        tie=0.002,
        references=widths,
        baseline="uniform-8",
        target="best",
    )


STUDIES = [study_of("raftpp", mixture) for mixture in ("high", "unseen", "middle", "low")]
"""Those of GRPO are in `choice`."""
