"""Rewards for sums whose level depends on the source or the prompt. They rank a prompt's responses as 0 and 1 would."""


def judge(completion: str, answer: str) -> float:
    """Stands for a judge with marks from 1 to 10."""
    return 9.0 if completion.endswith(f"#{answer}") else 4.0


def reward_model(completion: str, answer: str, level: float) -> float:
    """Stands for a trained reward model. `level` is a column of the data."""
    return level + 2.0 * completion.endswith(f"#{answer}")
