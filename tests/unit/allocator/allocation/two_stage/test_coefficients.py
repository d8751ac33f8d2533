"""The policies' formulas against numbers worked out by hand, and what they refuse."""

import math

import numpy as np
import pytest

from gvm_allocator.allocation.two_stage.coefficients import (
    COEFFICIENTS,
    PromptStatistics,
    TwoStageSettings,
    get_coefficients,
)


def statistics(p: list[float], G: list[float]) -> PromptStatistics:
    return PromptStatistics(accept_rate=np.array(p, dtype=float), grad_norm=np.array(G, dtype=float))


def test_gvm_weighs_a_prompt_by_its_gradient_noise() -> None:
    v = get_coefficients("gvm_paper")(statistics([0.5, 0.125], [2.0, 3.0]), TwoStageSettings(alpha=1e-3, beta=2.0))
    assert v.tolist() == pytest.approx([4 / (0.5 + 0.001 / 0.5), 9 / (0.125 + 0.001 / 0.125)])


def test_gvm_without_alpha_is_the_neyman_coefficient() -> None:
    v = get_coefficients("gvm_paper")(statistics([0.25, 1.0], [1.0, 1.0]), TwoStageSettings(alpha=0.0))
    assert v.tolist() == [4.0, 1.0]


def test_gvm_spends_most_where_p_is_the_root_of_alpha_at_beta_2() -> None:
    p = np.linspace(0.001, 1, 1000)
    v = get_coefficients("gvm_paper")(
        PromptStatistics(accept_rate=p, grad_norm=np.ones(1000)), TwoStageSettings(alpha=0.01)
    )
    assert p[v.argmax()] == pytest.approx(math.sqrt(0.01), abs=1e-3)


@pytest.mark.parametrize("beta", [1.0, 2.0, 3.0])
@pytest.mark.parametrize("alpha", [0.0, 1e-3])
def test_a_prompt_never_accepted_has_coefficient_0(alpha: float, beta: float) -> None:
    v = get_coefficients("gvm_paper")(statistics([0.0, 0.5], [5.0, 0.0]), TwoStageSettings(alpha=alpha, beta=beta))
    assert v.tolist() == [0.0, 0.0]


def test_uniform_is_1_whatever_the_statistics() -> None:
    assert get_coefficients("uniform")(statistics([0.0, 0.5, 1.0], [0.0, 7.0, 1.0]), TwoStageSettings()).tolist() == [
        1,
        1,
        1,
    ]


def test_every_policy_of_the_spec_that_plans_in_stages_exists_under_its_name() -> None:
    assert set(COEFFICIENTS) == {"gvm_paper", "uniform"}


def test_an_unknown_policy_is_refused_with_the_known_names() -> None:
    with pytest.raises(ValueError, match="policy 'gmv' plans no sizes in two stages; use one of: gvm_paper, uniform"):
        get_coefficients("gmv")


@pytest.mark.parametrize(
    ("p", "G", "message"),
    [
        ([0.5, 1.5], [1, 1], r"accept_rate\[1\] 1.5"),
        ([math.nan, 0.5], [1, 1], r"accept_rate\[0\] nan"),
        ([0.5, 0.5], [1, -2], r"grad_norm\[1\] -2.0"),
        ([0.5, 0.5], [math.inf, 1], r"grad_norm\[0\] inf"),
        ([0.5], [1, 1], "one length"),
    ],
)
def test_impossible_statistics_are_refused(p: list[float], G: list[float], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        statistics(p, G)


@pytest.mark.parametrize(("alpha", "beta"), [(-1.0, 2.0), (math.nan, 2.0), (0.1, 0.5), (0.1, math.inf)])
def test_impossible_constants_are_refused(alpha: float, beta: float) -> None:
    with pytest.raises(ValueError, match="not valid"):
        TwoStageSettings(alpha=alpha, beta=beta)
