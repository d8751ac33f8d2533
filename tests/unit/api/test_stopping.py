"""The rule that the HTTP tutorial's loop follows."""

from gvm_api.stopping import StoppingRule


def test_a_prompt_gets_its_samples_at_once_whatever_their_results() -> None:
    assert [StoppingRule(4).next_round(n, k) for n, k in ((0, 0), (4, 0), (4, 4), (5, 1))] == [4, 0, 0, 0]
    assert StoppingRule(0).next_round(0, 0) == 0
