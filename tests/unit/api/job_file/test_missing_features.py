"""Other trainers' settings get an answer, and misspellings still get a hint."""

import re

import pytest

from gvm_api.job_file.missing_features import _ANSWERS
from gvm_api.load import InvalidJobError, suggestion, validate_job
from gvm_api.paths import section_at
from gvm_api.spec import API_VERSION, KIND, JobSpec


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("algorithm.filter_groups", "no dynamic sampling"),
        ("algorithm.entropyCoefficient", "no entropy bonus"),
        ("learner.entropy_coeff", "no entropy bonus"),
        ("critic", "no critic"),
        ("algorithm.ppo_epochs", "used in one update"),
        ("algorithm.numTrainEpochs", "not counted in epochs"),
        ("learner.optim", "AdamW in 32 bits"),
        ("learner.ulysses_sequence_parallel_size", "no sequence parallelism"),
        ("learner.expertModelParallelSize", "no expert parallelism"),
        ("algorithm.routerReplay", "no routing replay"),
        ("rollout.topK", "evaluation.datasets can have topK"),
        ("algorithm.num_generations", "allocation.samplesPerPrompt"),
        ("algorithm.adv_estimator", "no critic"),
        ("algorithm.beta", "algorithm.klCoefficient"),
        ("sft.lr", "sft.learningRate"),
        ("rollout.max_completion_length", "rollout.maxResponseTokens"),
        ("evaluation.datasets.top_k", "did you mean 'topK'?"),
        ("algorithm.klCoeficient", "did you mean 'klCoefficient'?"),
    ],
)
def test_an_unknown_setting_gets_the_answer_that_fits(path, expected):
    assert expected in suggestion(JobSpec, path.split("."))


@pytest.mark.parametrize(
    ("section", "expected"),
    [
        ({"actor_rollout_ref": {"actor": {"strategy": "fsdp", "entropy_coeff": 0}}}, "no entropy bonus"),
        ({"trainer": {"total_epochs": 3}}, "not counted in epochs"),
        ({"critic": {"optim": {"lr": 1e-5}}}, "no critic"),
        ({"alocation": {"beta": 2}}, "did you mean 'allocation'?"),
        ({"trainer": {"nnodes": 1}}, "remove it, or use one of"),
    ],
)
def test_an_unknown_section_gets_the_answer_to_a_setting_in_it(section, expected):
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, **section}
    with pytest.raises(InvalidJobError, match=re.escape(expected)):
        validate_job({"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "a"}, "spec": spec})


def test_the_answers_name_only_fields_that_exist():
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, "sft": {"steps": 1}})
    paths = re.findall(r"\b[a-z]+\.[a-z]\w+", " ".join(_ANSWERS.values()))
    assert len(paths) > 10
    for path in paths:
        fields = type(section_at(spec, path)).model_fields
        assert path.partition(".")[2] in {field.alias for field in fields.values()}, path
