"""The limit on what a guess about the meaning of a cell may leave out. Beyond it, the job has to say what it means."""

_MOST_PERCENT = 2
OVER_THE_LIMIT = f"that is more than the {_MOST_PERCENT} % that a guess may leave out"


def is_over_limit(num_left_out: int, num_rows: int) -> bool:
    """Whether a guess leaves out too many of a data set's rows."""
    return 100 * num_left_out > _MOST_PERCENT * num_rows
