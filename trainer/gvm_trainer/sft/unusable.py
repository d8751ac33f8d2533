"""What can be wrong with an example: a reason to leave it out, or something that the user should know."""

Remark = tuple[str, str]
"""A warning about an example that is still learned, which continues "3 examples", and its fix."""


class UnusableError(Exception):
    """An example has to be left out. `fault` continues "3 examples left out", and is the same for all such rows."""

    def __init__(self, fault: str, fix: str = "") -> None:
        super().__init__(fault, fix)
        self.fault, self.fix = fault, fix
