"""The examples have the recommended limit on the gradient norm."""

from pathlib import Path

from gvm_api.load import load_job

EXAMPLES = sorted((Path(__file__).parents[4] / "examples").glob("*.yaml"))


def test_the_gpu_examples_clip_as_trl_does():
    specs = [spec for path in EXAMPLES if (spec := load_job(path).spec).learner.resources.num_gpus]
    assert len(specs) == 7
    for spec in specs:
        assert (spec.allocation.policy, spec.learner.max_grad_norm) == ("gvm_auto", 1)
