"""The format of `POST /gvm/v1/samples`, on the server's side: the call and the lines of its answer.

Independent of vLLM.

`gvm_trainer.rollouts.samples_api` is the client. An answer has one line of JSON per row, in the order in which rows
finish, and a last line with their number.
"""

from collections.abc import Sequence
from typing import Annotated, Protocol
from urllib.parse import parse_qsl

import msgspec
import numpy as np

from gvm_tasks.datatypes.constraint import Constraint

MAX_ROWS = 16_384
MAX_BODY_BYTES = 256 * 1024 * 1024

_Natural = Annotated[int, msgspec.Meta(ge=0)]
_Positive = Annotated[int, msgspec.Meta(ge=1)]
_Seed = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
_Prompt = Annotated[list[_Natural], msgspec.Meta(min_length=1)]


class BadCallError(ValueError):
    """An invalid call, which no server could answer. One line that names row and field."""


class Call(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Rows to draw. A row is (index into `prompts`, seed), so that samples of one prompt share its token IDs."""

    prompts: Annotated[list[_Prompt], msgspec.Meta(min_length=1)]
    rows: Annotated[list[tuple[_Natural, _Seed]], msgspec.Meta(min_length=1, max_length=MAX_ROWS)]
    max_tokens: _Positive
    temperature: Annotated[float, msgspec.Meta(ge=0)]
    top_p: Annotated[float, msgspec.Meta(gt=0, le=1)]
    top_k: _Natural = 0
    """0 is no limit."""
    stop_token_ids: list[_Natural] = []
    stop: list[Annotated[str, msgspec.Meta(min_length=1)]] = []
    """Texts that end a response. The token that completes one is its last."""
    row_max_tokens: list[_Positive] = []
    """A further limit for each row, or none."""
    images: list[bytes] = []
    """PNG files, in base64."""
    places: list[list[tuple[_Natural, _Natural, _Natural]]] = []
    """For each prompt, or for none: (index into `images`, start, end) of the placeholders of each of its images."""
    constraints: list[Constraint] = []
    row_constraints: list[_Natural | None] = []
    """For each row, or for none: an index into `constraints`, if it has one."""

    def constraint(self, row: int) -> Constraint | None:
        """The constraint of a row."""
        index = self.row_constraints[row] if self.row_constraints else None
        return None if index is None else self.constraints[index]

    def limit(self, row: int) -> int:
        """The longest response of a row."""
        return min(self.max_tokens, self.row_max_tokens[row]) if self.row_max_tokens else self.max_tokens


class Options(msgspec.Struct, frozen=True):
    """The query of a call, which does not change its samples."""

    heartbeat: Annotated[float, msgspec.Meta(gt=0)] | None = None
    """Seconds between empty lines, which are sent as long as the engine makes progress."""
    urgent: _Natural = 0
    """Number of rows at the beginning that go before other waiting rows."""


class Allowed(msgspec.Struct, frozen=True):
    """The `AllowedTokens` of a row. `sets` are in base64."""

    sets: Sequence[bytes]
    indices: Sequence[int]


class SampleLine(msgspec.Struct, frozen=True):
    """A finished row. `logprobs` are float32, little-endian, in base64."""

    row: int
    token_ids: Sequence[int]
    logprobs: bytes
    finish_reason: str
    weight_versions: list[str]
    """The labels of the weights that drew it, in their order."""
    switches: list[int] = []
    """For each label but the first, how many tokens came before it."""
    allowed: Allowed | msgspec.UnsetType = msgspec.UNSET
    """Only if a grammar was applied."""


class ErrorLine(msgspec.Struct, frozen=True, omit_defaults=True):
    """A row that was not drawn, and why."""

    row: int
    error: str
    is_refused: bool = False
    """Whether its constraint is at fault. Otherwise another attempt may succeed."""


class EndLine(msgspec.Struct, frozen=True):
    """The last line, with the number of rows before it. An answer without it is incomplete."""

    end: int


class ModelLimits(Protocol):
    """The limits for a prompt in vLLM's ModelConfig."""

    max_model_len: int

    def get_vocab_size(self) -> int:
        """The largest token ID plus one."""
        ...


_calls = msgspec.json.Decoder(Call)
_lines = msgspec.json.Encoder()


def read_call(body: bytes, limits: ModelLimits) -> Call:
    """Parse a call.

    Raises:
        BadCallError: it is invalid, or requests something that this model does not support.
    """
    try:
        call = _calls.decode(body)
    except msgspec.DecodeError as error:
        raise BadCallError(str(error)) from error
    vocab_size = limits.get_vocab_size()
    for index, prompt in enumerate(call.prompts):
        if len(prompt) >= limits.max_model_len:
            raise BadCallError(
                f"prompts[{index}] has {len(prompt)} tokens; with one to draw the model takes {limits.max_model_len}"
            )
        if (largest := max(prompt)) >= vocab_size:
            raise BadCallError(f"prompts[{index}] holds token id {largest}; the vocabulary has {vocab_size} tokens")
    if len(call.row_max_tokens) not in (0, len(call.rows)):
        raise BadCallError(f"row_max_tokens has {len(call.row_max_tokens)} entries; there are {len(call.rows)} rows")
    if len(call.row_constraints) not in (0, len(call.rows)):
        raise BadCallError(f"row_constraints has {len(call.row_constraints)} entries; there are {len(call.rows)} rows")
    for row, number in enumerate(call.row_constraints):
        if number is not None and number >= len(call.constraints):
            raise BadCallError(f"row_constraints[{row}] is {number}; there are {len(call.constraints)} constraints")
    if len(call.places) not in (0, len(call.prompts)):
        raise BadCallError(f"places has {len(call.places)} entries; there are {len(call.prompts)} prompts")
    for index, (prompt, places) in enumerate(zip(call.prompts, call.places, strict=False)):
        if not all(image < len(call.images) and start < end <= len(prompt) for image, start, end in places):
            raise BadCallError(f"places[{index}] names an image or tokens that the call does not have")
    for row, (index, _) in enumerate(call.rows):
        if index >= len(call.prompts):
            raise BadCallError(f"rows[{row}][0] is {index}; the number of prompts is {len(call.prompts)}")
    return call


def read_options(query: bytes) -> Options:
    """Parse the query of a call.

    Raises:
        BadCallError: it is invalid.
    """
    try:
        return msgspec.convert(dict(parse_qsl(query.decode("latin-1"))), Options, strict=False)
    except msgspec.ValidationError as error:
        raise BadCallError(str(error)) from error


def pack_logprobs(logprobs: Sequence[float]) -> bytes:
    """The bytes of `SampleLine.logprobs`. vLLM's log-probabilities are float32 already, so nothing is lost."""
    return np.asarray(logprobs, dtype="<f4").tobytes()


def write_line(line: SampleLine | ErrorLine | EndLine) -> bytes:
    """One line of an answer."""
    return _lines.encode(line) + b"\n"
