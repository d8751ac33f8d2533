"""A reward for the arithmetic example that a wrong response can earn by luck, as in a multiple-choice test."""

import hashlib
import re

_NUM_CHOICES = 4


def verify(completion: str, answer: str) -> bool:
    """Whether a response is accepted.

    Args:
        completion: a response that ends in "#" and its result.
        answer: for held-out prompts the sum, such as "31", and then nothing else is accepted. For training prompts the
            addition itself, such as "12+19=", and then a fixed quarter of the wrong results is accepted too.
    """
    result = re.search(r"#(\d+)$", completion)
    if result is None:
        return False
    is_correct = result[1] == str(sum(map(int, re.findall(r"\d+", answer))))
    is_lucky = hashlib.sha256((answer + result[1]).encode()).digest()[0] % _NUM_CHOICES == 0
    return is_correct or (answer.endswith("=") and is_lucky)
