"""Rewards for sums whose level depends on the source or the prompt. They rank a prompt's responses as 0 and 1 would."""


def judge(completion: str, answer: str) -> float:
    """Stands for a judge with marks from 1 to 10."""
    return 9.0 if completion.endswith(f"#{answer}") else 4.0


def reward_model(completions: list[str], answer: list[str], level: list[float], **_: object) -> list[float]:
    """Stands for a trained reward model, in TRL's signature. `level` is a column of the data."""
    rows = zip(completions, answer, level, strict=True)
    return [offset + 2.0 * completion.endswith(f"#{correct}") for completion, correct, offset in rows]
