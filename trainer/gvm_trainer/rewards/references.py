"""What the built-in rewards compare with: the texts in a row's answer."""

from typing import Any


def references(answer: Any) -> list[str]:
    """The correct answers as texts. A list means any of its items, and empty items count for nothing.

    Example:
        references(["42", True, None]) == ["42", "true"]

    Raises:
        TypeError: the answer is an object, or contains one.
    """
    if isinstance(answer, list | tuple):
        return [text for item in answer for text in references(item)]
    if isinstance(answer, dict):
        raise TypeError(
            f"the answer is an object with the keys {', '.join(map(str, answer))}; name one of them in "
            "dataset.answerField, or use reward.type python"
        )
    text = "" if answer is None else str(answer).lower() if isinstance(answer, bool) else str(answer)
    return [text] if text.strip() else []
