"""The calculator of the example, as a class in TRL's protocol: its public methods are the model's tools."""


class Calculator:
    """One episode's calculator."""

    def reset(self, **_row: object) -> None:
        """Begin an episode. It gets the columns of the prompt's row, and could return text to append to the prompt."""

    def add(self, a: int, b: int) -> int:
        """Add two numbers.

        Args:
            a: The first number.
            b: The second number.
        """
        return a + b

    def multiply(self, a: int, b: int) -> int:
        """Multiply two numbers.

        Args:
            a: The first number.
            b: The second number.
        """
        return a * b
