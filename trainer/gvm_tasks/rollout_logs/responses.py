"""Reads the logs of verl and TRL, which have one row per response, and decides which responses count as accepted."""

import hashlib
import json
import math
import re
import reprlib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path
from typing import Any, Literal, NamedTuple, Self

from gvm_api.spec import RewardSpec
from gvm_tasks.prompts.cells import Row
from gvm_tasks.rollout_logs.log import Tally, key_of
from gvm_tasks.rollout_logs.records import cell, whole_number

VERL_COLUMNS = frozenset({"input", "output", "score"})
TRL_COLUMNS = frozenset({"step", "prompt", "completion"})


_CORRECTNESS = re.compile(r"(?<![a-z])acc(?![a-z])|accura|correct|verif|exact", re.IGNORECASE)
_NOT_CORRECTNESS = re.compile(
    r"format|length|lang|penal|error|wrong|fail|(?<![a-z])(tags?(?![a-z])|(in|un|not?_?|non_?)(acc|correct|verif|exact))",
    re.IGNORECASE,
)
_MAX_ANSWERS = 2**19
"""Most prompt texts whose answer is remembered, which takes about 50 MB."""
_MAX_VALUES = 6
_ROUNDING = 1e-6
"""Rewards are logged as float32, in which 0.1 + 0.9 may be less than 1."""
_COLUMN_FIX = "name the job's reward function, or the part in reward.acceptBy, like the one for correctness"
_THRESHOLD_FIX = "set reward.acceptThreshold"
_MAX_RESPONSES = 2**17
"""Only the groups at the beginning of a large log are checked."""
_TOLERATED = 0.1
"""Share of the groups that may be unusual, because of a length penalty or a repeated row, for example."""


class _Response(NamedTuple):
    key: int
    prompt: str
    step: int
    reward: float
    text: str
    trained: float
    """verl's score, or TRL's advantage. NaN if the row has none."""


@dataclass(frozen=True, kw_only=True, slots=True)
class LoggedAcceptance:
    """What makes a logged response accepted: a reward of at least `threshold`, or the higher of only two values."""

    column: str | None = None
    """The reward's column. None: verl's acc or else its score; TRL's only reward, or the one for correctness."""

    threshold: float = 1.0
    names: tuple[str, ...] = ()
    """Names of the job's own reward. A column with one of them is preferred."""

    @classmethod
    def of(cls, reward: RewardSpec) -> Self:
        """The rule by which the job judges its own responses."""
        part = reward.deciding
        names = (reward.accept_by, part.function and part.function.partition(":")[2])
        return cls(threshold=part.threshold, names=tuple(filter(None, names)))


class ResponseReader:
    """Adds responses to a tally. Those with the same text, answer and step are a visit, in any order."""

    def __init__(self, tally: Tally, kind: Literal["verl", "TRL"], first: Row, acceptance: LoggedAcceptance) -> None:
        self._tally, self._kind, self._acceptance = tally, kind, acceptance
        self._prompt, self._response = ("input", "output") if kind == "verl" else ("prompt", "completion")
        self._column = _reward_column(kind, first, acceptance)
        self._trained = "score" if kind == "verl" else "advantage"
        self._checks = _GroupChecks(self._column, self._trained)
        self._answers: dict[int, int] = {}
        self._values: set[float] = set()
        self._lowest, self._highest = math.inf, -math.inf
        self._num_unjudged = self._num_repeated = 0
        self._last_batch = b""
        self._key = lru_cache(maxsize=256)(key_of)

    def read(self, rows: Iterable[Row], path: Path) -> None:
        """Add the responses of one file."""
        named = path.name.partition(".")[0]
        responses = self._judge_rows(rows, int(named) if named.isdecimal() else None)
        if self._kind == "TRL":
            responses = self._skip_repeated_batch(responses)
        for key, prompt, step, reward, _, trained in responses:
            is_accepted = reward >= self._acceptance.threshold - _ROUNDING
            self._tally.add(key, step, 1, is_accepted, prompt)
            self._checks.add(key, step, is_accepted, trained)

    def correction(self) -> tuple[LoggedAcceptance, str] | None:
        """How to read the log again if it contradicts a default, and a warning that says so."""
        acceptance = self._acceptance
        if len(self._values) == 2 and not self._threshold_separates and acceptance.threshold != self._highest:
            return replace(acceptance, threshold=self._highest), (
                f"{self._column} is always {self._lowest:g} or {self._highest:g}, which the threshold "
                f"{acceptance.threshold:g} does not separate, so {self._highest:g} counts as accepted; if that is what "
                f"a correct answer gets, {_THRESHOLD_FIX} to it, and otherwise do not use this log"
            )
        if self._kind == "verl" and acceptance.column is None and self._checks.is_reordered():
            return replace(acceptance, column="score"), (
                f"{self._checks.disagreement()}, but their totals agree, so it is in another order than the rows; "
                "score is used instead"
            )
        return None

    @property
    def _threshold_separates(self) -> bool:
        return self._lowest < self._acceptance.threshold - _ROUNDING <= self._highest

    def finish(self) -> None:
        """Say how responses were judged. Raises ValueError if all of them got the same verdict."""
        column, threshold, tally = self._column, self._acceptance.threshold, self._tally
        if not self._values:
            raise ValueError(f"{column} is empty or NaN in every row; {_COLUMN_FIX}")
        is_few = len(self._values) <= _MAX_VALUES
        listed = ", ".join(f"{value:g}" for value in sorted(self._values))
        values = f"has the values {listed}" if is_few else f"ranges from {self._lowest:g} to {self._highest:g}"
        if not self._threshold_separates:
            verdict = "every" if self._lowest >= threshold - _ROUNDING else "no"
            fix = _THRESHOLD_FIX if len(self._values) > 1 else "give a log in which it varies"
            raise ValueError(f"{column} {values}, so {verdict} response would count as accepted; {fix}")
        tally.notes.append(f"a response counts as accepted if its {column} is at least {threshold:g}")
        if len(self._values) > 2:
            tally.warnings.append(
                f"{column} {values}, and only {threshold:g} or more counts as accepted; if that is not what a correct "
                f"answer gets, {_THRESHOLD_FIX}"
            )
        if tally.ambiguous:
            tally.warnings.append(
                f"one text has several answers (gts) for {len(tally.ambiguous):,} prompts, as when they differ in "
                "images; they are told apart by their answers, so those with the same answer still count as one"
            )
        if disagreement := self._checks.disagreement():
            tally.warnings.append(f"{disagreement}, so it may not say which answers are correct; {_COLUMN_FIX}")
        if self._num_unjudged:
            tally.warnings.append(f"responses whose {column} is empty or NaN are left out: {self._num_unjudged:,}")
        if self._num_repeated:
            tally.notes.append(f"files that repeat the batch before them are left out: {self._num_repeated:,}")
        if self._kind == "TRL":
            tally.notes.append("TRL logs only the last batch of each logging step")

    def _judge_rows(self, rows: Iterable[Row], step_of_file: int | None) -> Iterator[_Response]:
        for row in rows:
            step = whole_number(row, "step") if step_of_file is None or "step" in row else step_of_file
            prompt, reward = _text(cell(row, self._prompt)), self._reward(row)
            if math.isnan(reward):
                self._num_unjudged += 1
                continue
            if len(self._values) <= _MAX_VALUES:
                self._values.add(round(reward, 6))
            self._lowest, self._highest = min(self._lowest, reward), max(self._highest, reward)
            text, trained = _text(row.get(self._response), has_roles=False), math.nan
            with suppress(KeyError, TypeError, ValueError, OverflowError):  # only the checks use it
                trained = float(row[self._trained])
            yield _Response(self._prompt_key(prompt, row.get("gts")), prompt, step, reward, text, trained)

    def _prompt_key(self, prompt: str, answer: Any) -> int:
        """The key of the prompt's text, or of text and answer if that text first came with another answer."""
        key = self._key(prompt)
        if answer is None or (len(self._answers) >= _MAX_ANSWERS and key not in self._answers):
            return key
        if self._answers.setdefault(key, digest := hash(str(answer))) == digest:
            return key
        with_answer = self._key(f"{prompt}\0{answer}")
        self._tally.ambiguous |= {key, with_answer}
        return with_answer

    def _reward(self, row: Row) -> float:
        if self._column not in row:
            raise ValueError(f"{self._column}: is missing, although earlier rows have it; correct or remove the line")
        value = row[self._column]
        if isinstance(value, str):  # verl writes NumPy's numbers and booleans as text
            value = {"true": 1.0, "false": 0.0, "none": None}.get(value.lower(), value)
        try:
            return math.nan if value is None else float(value)
        except (TypeError, ValueError, OverflowError) as error:
            raise ValueError(f"{self._column}: {reprlib.repr(value)} is not a number; correct the line") from error

    def _skip_repeated_batch(self, responses: Iterator[_Response]) -> Iterator[_Response]:
        """Drop a batch that TRL logs again for each step that trains on it. Only batch-sized files are compared."""
        held, digest, size = [], hashlib.blake2b(), 0
        for response in responses:
            key, prompt, _, reward, text, _ = response
            held.append(response)
            digest.update(repr((key, reward, hash(text))).encode())
            if (size := size + len(prompt) + len(text) + 200) > 2**26:
                yield from held
                yield from responses
                return
        if held and digest.digest() == self._last_batch:
            self._num_repeated += 1
            return
        self._last_batch = digest.digest()
        yield from held


class _GroupChecks:
    """Checks a log against itself, because neither verl nor TRL says which reward means "right".

    It compares the verdicts in the column `verdict` with `trained`, the score or advantage on which the run trained.
    """

    def __init__(self, verdict: str, trained: str) -> None:
        self._verdict, self._trained, self._num_responses = verdict, trained, 0
        self._groups: defaultdict[tuple[int, int], tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
        """By prompt and step, `trained` of the rejected and of the accepted responses. NaN if the log lacks it."""

    def add(self, key: int, step: int, is_accepted: bool, trained: float) -> None:
        """Add a judged response."""
        if self._num_responses < _MAX_RESPONSES or (key, step) in self._groups:
            self._num_responses += 1
            self._groups[key, step][is_accepted].append(trained)

    def disagreement(self) -> str:
        """A message if the run often did not prefer the accepted responses of a group. Otherwise empty."""
        mixed = [(wrong, right) for wrong, right in self._groups.values() if wrong and right]
        num_against = sum(sum(right) / len(right) <= sum(wrong) / len(wrong) for wrong, right in mixed)
        if num_against <= _TOLERATED * len(mixed) or len(set(self._trained_values())) < 2:
            return ""
        return f"{self._verdict} disagrees with {self._trained} in {num_against:,} of {len(mixed):,} mixed groups"

    def is_reordered(self) -> bool:
        """Whether verdicts and scores disagree, although as many responses have the highest score as are accepted."""
        values, num_accepted = self._trained_values(), sum(len(right) for _, right in self._groups.values())
        return bool(self.disagreement()) and values.count(max(values)) == num_accepted

    def _trained_values(self) -> list[float]:
        return [value for wrong, right in self._groups.values() for value in (*wrong, *right) if not math.isnan(value)]


def _reward_column(kind: str, first: Row, acceptance: LoggedAcceptance) -> str:
    if acceptance.column is not None:
        return acceptance.column
    non_rewards = {"step", "advantage", "input", "output", "gts", *TRL_COLUMNS}
    columns = [name for name in first if name not in non_rewards]
    if named := [name for name in acceptance.names if name in columns]:
        return named[0]
    if kind == "verl":
        return "acc" if "acc" in first else "score"
    rewards = [name for name in columns if first[name] is None or isinstance(first[name], int | float)]
    likely = [name for name in rewards if _CORRECTNESS.search(name) and not _NOT_CORRECTNESS.search(name)]
    if len(rewards) == 1 or len(likely) == 1:
        return (likely or rewards)[0]
    if not rewards:
        raise ValueError("has no column with a reward; give a log that TRL wrote with log_completions")
    raise ValueError(
        f"has the rewards {', '.join(rewards)}, and it is not clear which says that an answer is correct; "
        + _COLUMN_FIX
    )


def _text(value: Any, *, has_roles: bool = True) -> str:
    """Text as it is, and chat messages as a template without special tokens would show them."""
    if isinstance(value, str):
        return value
    if isinstance(value, list):
        return "\n".join(_text(message, has_roles=has_roles) for message in value)
    if not isinstance(value, dict):
        return "" if value is None else str(value)
    calls = json.dumps(value["tool_calls"], default=str) if value.get("tool_calls") else None
    parts = [value.get("role") if has_roles else None, value.get("reasoning_content"), value.get("content")]
    return _text([part for part in (*parts, value.get("text"), calls) if part], has_roles=has_roles)
