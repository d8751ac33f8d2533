"""An iteration's samples as rows: all of them as Parquet, and some of them for the live page."""

import base64
import json
import math
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from gvm_api.wording import counted
from gvm_runs.directory import replacing
from gvm_runs.disk.conversations import as_json, encodable, packed, unpacked
from gvm_runs.display.transcript import Part, sections
from gvm_tasks.datatypes.samples import EpisodeRecord, Group
from gvm_tasks.images.image import Image

Row = dict[str, Any]

_PREVIEW_PROMPTS, _PREVIEW_ROWS, _PREVIEW_CHARACTERS = 16, 48, 4000
_PREVIEW_PARTS = 16
"""Most parts of a conversation that are shown, taken from its beginning and its end."""
_PREVIEW_CONVERSATIONS = 6
"""Most conversations that are shown. More than half of this number get half as many parts each."""
_GROUP_TOKENS = 2**20
"""Tokens per Parquet row group, which is held in memory several times while it is written."""
_DICTIONARY_BYTES = 2**25
"""Parquet stops sharing a column's equal texts once the different ones of a row group have this size."""
_OPTIONAL = ("error", "traceback", "source", "reward_parts", "reward_metrics", "images")


def write_parquet(path: Path, iteration: int, groups: Sequence[Group]) -> None:
    """Write `sample_rows` atomically, with the same columns whatever the number of rows."""
    num_tokens = sum(len(rollout.token_ids) for group in groups for rollout in group.rollouts)
    size = max(1, _GROUP_TOKENS * len(groups) // max(1, num_tokens))
    with (
        replacing(path) as temporary,
        pq.ParquetWriter(temporary, _SCHEMA, dictionary_pagesize_limit=_DICTIONARY_BYTES) as writer,
    ):
        for start in range(0, len(groups), size):
            writer.write_table(pa.Table.from_pylist(sample_rows(iteration, groups[start : start + size]), _SCHEMA))


def sample_rows(iteration: int, groups: Sequence[Group]) -> list[Row]:
    """One row per sample, in the order of the prompts. docs/run-directory.md lists the columns."""
    return [
        {
            "iteration": iteration,
            "prompt_id": group.prompt.id,
            "prompt": group.prompt.text,
            "answer": _as_text(group.prompt.answer),
            "stage": rollout.stage,
            "index": rollout.index,
            "completion": rollout.text,
            "token_ids": rollout.token_ids,
            "num_tokens": rollout.num_generated,
            "reward": rollout.reward,
            "outcome": rollout.outcome,
            "finish_reason": rollout.finish_reason,
            "policy_version": rollout.policy_version,
            "accept_rate": group.accept_rate,
            "grad_norm": None if math.isnan(group.grad_norm) else group.grad_norm,
            "sample_size": len(group.rollouts),
            "error": rollout.message or None,
            "source": group.prompt.source or None,
            "reward_parts": dict(rollout.reward_parts) or None,
            "reward_metrics": dict(rollout.reward_metrics) or None,
            **_episode_columns(rollout.episode),
            "images": [{"name": img.name, "thumbnail": _thumbnail(img)} for img in group.prompt.images] or None,
        }
        for group in groups
        for rollout in group.rollouts
    ]


def _episode_columns(episode: EpisodeRecord | None) -> Row:
    if episode is None:
        return {"messages": None, "conversations": None, "traceback": None}
    return {
        "messages": as_json(list(episode.messages)),
        "conversations": packed(episode.conversations, episode.messages) or None,
        "traceback": encodable(episode.error) or None,
    }


@lru_cache(maxsize=64)
def _thumbnail(image: Image) -> str:
    return base64.b64encode(image.thumbnail()).decode()


def _as_text(answer: Any) -> str:
    return answer if isinstance(answer, str) else as_json(answer)


def preview_rows(groups: Sequence[Group]) -> list[Row]:
    """At most 48 rows from 16 prompts between the hardest and the easiest, starting with one of each outcome.

    Long texts are shortened, token IDs omitted, and the conversations of an episode become its `transcript`.
    """
    groups = sorted((group for group in groups if group.rollouts), key=lambda group: group.accept_rate)
    num = _PREVIEW_ROWS // _PREVIEW_PROMPTS
    return [
        _preview(row)
        for group in _evenly_spaced(groups)
        for row in _distinct_outcomes_first(sample_rows(0, [group]))[:num]
    ]


def evaluation_preview(groups: Sequence[Group]) -> list[Row]:
    """The first response to each of 16 prompts, as in `preview_rows`. Results play no part in the choice."""
    return [_preview(sample_rows(0, [group])[0]) for group in _evenly_spaced(groups)]


def _evenly_spaced(groups: Sequence[Group]) -> list[Group]:
    places = range(min(len(groups), _PREVIEW_PROMPTS))
    return [groups[place * (len(groups) - 1) // max(len(places) - 1, 1)] for place in places]


def _distinct_outcomes_first(rows: Sequence[Row]) -> list[Row]:
    """Moves the first sample of each outcome to the front."""
    first = {row["outcome"]: row for row in reversed(rows)}
    return [*first.values(), *(row for row in rows if row is not first[row["outcome"]])]


def _preview(row: Row) -> Row:
    absent = [key for key in _OPTIONAL if row[key] is None]
    omitted = ["token_ids", "index", "iteration", "messages", "conversations", *absent]
    shown = {key: _truncate(value) for key, value in row.items() if key not in omitted}
    if len(row["traceback"] or "") > _PREVIEW_CHARACTERS:  # its end names the error
        shown["traceback"] = f"…{row['traceback'][-_PREVIEW_CHARACTERS:]}"
    if row["messages"] is None:
        return shown
    texts = [[encodable(label), text and encodable(_truncate(text))] for label, text in _preview_parts(row)]
    return shown | {"transcript": texts}


def _preview_parts(row: Row) -> list[Part]:
    """The first and last parts of an episode's first and last conversations."""
    messages = json.loads(row["messages"])
    conversations = sections(messages, unpacked(row["conversations"] or (), messages))
    are_many = len(conversations) > _PREVIEW_CONVERSATIONS // 2
    most_parts = _PREVIEW_PARTS // 2 if are_many else _PREVIEW_PARTS
    if (num_hidden := len(conversations) - _PREVIEW_CONVERSATIONS) > 0:
        gap: Part = (f"{counted(num_hidden, 'more conversation')}; gvm samples prints all", None)
        conversations[_PREVIEW_CONVERSATIONS // 2 : -_PREVIEW_CONVERSATIONS // 2] = [[gap]]
    for parts in conversations:
        if (num_hidden := len(parts) - most_parts) > 0:
            parts[most_parts // 2 : -most_parts // 2] = [("…", f"{num_hidden} more; gvm samples prints all")]
    return [part for parts in conversations for part in parts]


def _truncate(value: Any) -> Any:
    is_long = isinstance(value, str) and len(value) > _PREVIEW_CHARACTERS
    return f"{value[:_PREVIEW_CHARACTERS]}…" if is_long else value


_SCHEMA = pa.schema(
    {
        "iteration": pa.int32(),
        "prompt_id": pa.string(),
        "prompt": pa.string(),
        "answer": pa.string(),
        "stage": pa.string(),
        "index": pa.int32(),
        "completion": pa.string(),
        "token_ids": pa.list_(pa.int32()),
        "num_tokens": pa.int32(),
        "reward": pa.float32(),
        "outcome": pa.string(),
        "finish_reason": pa.string(),
        "policy_version": pa.int32(),
        "accept_rate": pa.float32(),
        "grad_norm": pa.float32(),
        "sample_size": pa.int32(),
        "error": pa.string(),
        "source": pa.string(),
        "reward_parts": pa.map_(pa.string(), pa.float64()),
        "reward_metrics": pa.map_(pa.string(), pa.float64()),
        "messages": pa.string(),
        "conversations": pa.list_(
            pa.struct({"tools": pa.string(), "is_trained": pa.bool_(), "messages": pa.list_(pa.string())})
        ),
        "traceback": pa.string(),
        "images": pa.list_(pa.struct({"name": pa.string(), "thumbnail": pa.string()})),
    }
)
