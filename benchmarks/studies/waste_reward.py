"""The reward of the studies of waste. It is not in `tasks`, which would take its workers long to import."""

import re

ANY_NUMBER = "any"
"""The reference of a prompt that counts as solved whenever the response ends with a number."""


def reward(completion: str, answer: str) -> float:
    given = re.search(r"#(\d+)$", completion)
    return float(given is not None and answer in (given[1], ANY_NUMBER))
