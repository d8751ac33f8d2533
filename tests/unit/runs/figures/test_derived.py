"""The figures that follow from records, and the traits that choose charts."""

import pytest

from gvm_api.iteration import IterationRecord
from gvm_api.spec import AllocationSpec
from gvm_runs.display.series import policy_traits
from gvm_runs.figures.derived import chart_values, gradient_share


def line(**fields):
    return IterationRecord(**{"iteration": 5, "step": 5, "num_prompts": 128} | fields)


def test_the_share_with_a_gradient_counts_groups_and_not_iterations():
    few = line(num_sampled=2, num_with_gradient=2, zero_gradient_fraction=0.0)
    many = line(num_sampled=18, num_with_gradient=3, zero_gradient_fraction=15 / 18)
    assert gradient_share([IterationRecord(iteration=0), few, line(num_sampled=0), many]) == 5 / 20


@pytest.mark.parametrize(
    ("fields", "share"),
    [
        ({"zero_gradient_fraction": 0.25}, 0.75),
        ({"zero_gradient_fraction": 0.25, "num_sampled": 16, "reference_kl": 0.0}, 0.75),
        ({"zero_gradient_fraction": 0.0, "num_sampled": 16, "reference_kl": 0.01}, None),
        ({"zero_gradient_fraction": 0.0, "num_sampled": 16, "reference_kl": 0.0, "step": 1}, None),
        ({"zero_gradient_fraction": 0.0, "num_sampled": 16, "reference_kl": 0.01, "num_with_gradient": 16}, 1.0),
    ],
    ids=["0.1.0", "0.6.0", "0.6.0 with a KL penalty", "its first step", "0.7.0 with a KL penalty"],
)
def test_earlier_releases_give_the_share_unless_they_counted_every_group(fields, share):
    assert gradient_share([line(**fields)]) == share


@pytest.mark.parametrize(
    ("fields", "shown"),
    [
        ({"step": 5, "staleness": 0}, None),
        ({"step": 3, "staleness": 0}, None),
        ({"step": 10, "staleness": 0}, 0.01),
        ({"step": 5, "staleness": 1, "work": {}}, 0.01),
        ({"step": 5, "staleness": 1, "work": {"scored": 900}}, None),
    ],
    ids=["one update", "some iterations without one", "two updates", "stale samples", "scored again by the learner"],
)
def test_the_kl_to_the_old_policy_is_only_drawn_if_it_is_more_than_rounding_noise(fields, shown):
    assert chart_values(line(kl=0.01, **fields))["old_policy_kl"] == shown


@pytest.mark.parametrize(
    ("allocation", "traits"),
    [
        ({"policy": "gvm_auto"}, {"skips_prompts"}),
        ({"policy": "uniform"}, set()),
        ({"policy": "gvm_paper"}, {"has_pilot", "varies_sizes"}),
        ({"policy": "my_own"}, {"skips_prompts", "varies_sizes"}),
    ],
)
def test_a_policy_has_the_traits_that_it_declares(allocation, traits):
    assert set(policy_traits(AllocationSpec.model_validate(allocation))) == traits
