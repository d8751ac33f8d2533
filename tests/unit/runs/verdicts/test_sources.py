"""A source of a mixture that is never accepted is named, however rarely it is sampled by then."""

import pytest
from health_records import iteration, job_spec

from gvm_api.iteration import Source
from gvm_runs.verdicts.judgement import findings
from gvm_runs.verdicts.relevant import relevant_records
from gvm_runs.verdicts.sources import records_on_sources

AUTO = job_spec(allocation={"policy": "gvm_auto"})


def mixture(code_rates, *, math_rate=0.5, **figures):
    """The source code gets one group per iteration."""
    math = Source(num_samples=60, accept_rate=math_rate)
    return [
        iteration(number, sources={"math": math, "code": Source(num_samples=4, accept_rate=rate)}, **figures)
        for number, rate in enumerate(code_rates, start=1)
    ]


def summaries(spec, lines):
    kept = []
    for line in lines:  # as the learner keeps them
        kept = relevant_records([*kept, line])
    assert len(list(records_on_sources(lines))) < 20
    assert findings(spec, kept) == findings(spec, lines)
    return [finding.summary for finding in findings(spec, kept) if finding.reason == "SourceNeverAccepted"]


@pytest.mark.parametrize("rates", [[0.0] * 16, [0.0] * 80, [0.0, None] * 40])
def test_the_source_is_named(rates):
    assert summaries(AUTO, mixture(rates)) == ["no response is accepted for source code"]


@pytest.mark.parametrize("rates", [[0.0] * 15, [0.0] * 20 + [0.25] + [0.0] * 60, [0.0] * 30 + [0.25]])
def test_too_few_responses_or_one_accepted_response_give_no_finding(rates):
    assert summaries(AUTO, mixture(rates)) == []


def test_no_source_is_singled_out_if_none_is_accepted():
    assert summaries(AUTO, mixture([0.0] * 20, math_rate=0.0)) == []


def test_partial_credit_only_excuses_a_source_that_is_still_sampled():
    lines = mixture([0.0] * 20, reward_mean=0.7)
    assert (len(summaries(AUTO, lines)), len(summaries(job_spec(), lines))) == (1, 0)
