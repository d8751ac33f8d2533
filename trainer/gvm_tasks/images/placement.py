"""Where a prompt's images are among its tokens."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from gvm_tasks.images.image import Image


class PlacedImage(NamedTuple):
    """An image whose features replace the placeholders from `start` to before `end`.

    The first and the last of these tokens are placeholders. Other tokens may be between them, such as the names of
    tiles. A placeholder elsewhere, which the policy may have sampled, is an ordinary token.
    """

    image: Image
    start: int
    end: int


@dataclass(frozen=True, slots=True)
class TokensWithImages:
    """A prompt with images, as servers and ranks get it. Two are only equal if their images are too.

    It cannot be sliced or concatenated, because that would lose or misplace the images. Iterating gives the token IDs.
    """

    ids: tuple[int, ...]
    placed: tuple[PlacedImage, ...]
    """In the order of the tokens."""

    def __len__(self) -> int:
        return len(self.ids)

    def __iter__(self) -> Iterator[int]:
        return iter(self.ids)


ModelInput = tuple[int, ...] | TokensWithImages
"""What a model reads before its response."""


def placed_in(prompt: ModelInput) -> tuple[PlacedImage, ...]:
    """The images of a prompt, if it has any."""
    return prompt.placed if isinstance(prompt, TokensWithImages) else ()
