"""A graded reward for sums. It is not in `tasks`, which would take the reward's workers long to import."""

import re


def reward(completion: str, answer: str) -> float:
    """1 for the right sum, and otherwise up to 0.8 for the share of its digits that are right, from the last one on."""
    given = re.search(r"#(\d+)$", completion)
    if given is None:
        return 0.0
    if given[1] == answer:
        return 1.0
    num_right: int = sum(ours == theirs for ours, theirs in zip(given[1][::-1], answer[::-1], strict=False))
    return 0.8 * num_right / len(answer)
