"""Commands that rewrite or compare jobs keep the meaning of derived defaults."""

from types import SimpleNamespace

import pytest
from job_cases import ON_GPUS, RAFTPP, job_with

from gvm_api.load import parse_job, validate_job
from gvm_cli.compare.settings import experiment
from gvm_cli.report.job import job_yaml

SHORT = {"spec/rollout/maxResponseTokens": 64}


@pytest.mark.parametrize(
    "changes",
    [
        {},
        SHORT,
        SHORT | {"spec/algorithm": {"baseline": "group", "updatesPerIteration": 1}, "spec/learner/learningRate": 1e-6},
        ON_GPUS | {"spec/algorithm/maxStaleness": 0, "spec/learner/warmupSteps": 0, "spec/learner/adamEpsilon": 1e-8},
        RAFTPP | {"spec/algorithm/promptsPerIteration": 1024},
        {"spec/allocation/policy": "uniform"},
        {"spec/model/lora": {}, "spec/sft": {"steps": 1, "learningRate": 2e-5}},
    ],
    ids=str,
)
def test_the_short_job_in_a_report_has_the_settings_of_the_run(changes):
    job = validate_job(job_with(changes))
    again = parse_job(job_yaml(job, with_defaults=False), source="report")
    assert again.spec.model_dump() == job.spec.model_dump()


def test_the_same_batch_in_other_words_is_the_same_experiment():
    jobs = [validate_job(job_with(changes)) for changes in ({}, {"spec/algorithm/promptsPerIteration": 256})]
    first, second = (experiment(SimpleNamespace(job=job, switches=(), inputs=None)) for job in jobs)
    assert first == second
