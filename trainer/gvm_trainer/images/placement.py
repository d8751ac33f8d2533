"""Where a prompt's images are among its tokens."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple, Self

from gvm_trainer.images.image import Image


class Placed(NamedTuple):
    """An image whose features replace the placeholders from `start` to before `end`.

    The first and the last of these tokens are placeholders. Other tokens may be between them, such as the names of
    tiles. A placeholder elsewhere, which the policy may have sampled, is an ordinary token.
    """

    image: Image
    start: int
    end: int


class TokensWithImages(tuple[int, ...]):
    """The token IDs of a prompt with images, which thereby go wherever the prompt goes: to servers, ranks and caches.

    Placeholders look alike, so two such prompts are only equal if their images are too. A slice is a plain tuple.
    """

    placed: tuple[Placed, ...]

    def __new__(cls, token_ids: Iterable[int], placed: Iterable[Placed] = ()) -> Self:
        """`placed` is in the order of the tokens."""
        tokens = super().__new__(cls, token_ids)
        tokens.placed = tuple(placed)
        return tokens

    def __eq__(self, other: object) -> bool:
        return isinstance(other, tuple) and tuple.__eq__(self, other) and self.placed == placed_in(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash((tuple.__hash__(self), self.placed))


def placed_in(token_ids: Sequence[int]) -> tuple[Placed, ...]:
    """The images of a prompt's tokens, if it has any."""
    return token_ids.placed if isinstance(token_ids, TokensWithImages) else ()
