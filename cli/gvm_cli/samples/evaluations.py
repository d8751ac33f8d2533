"""`gvm samples --eval`: the responses to the same held-out prompt in several evaluations."""

import math
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from gvm_api.iteration import IterationRecord
from gvm_cli.records.run import open_run
from gvm_cli.records.sample_query import Query, Row, choose
from gvm_cli.records.samples import SORT_COLUMNS, find
from gvm_runs.figures.evaluations import scoring_change, superseded


def evaluation_files(run_dir: Path, asked: str | None, source: str | None) -> tuple[dict[int, Path], str]:
    """The files of the requested evaluations, and a remark if their scoring changed.

    By default they are the last, and the first that is comparable with it on the set `source`, or else on all sets.

    Raises:
        ValueError: there are none.
    """
    run = open_run(run_dir)
    if files := run.find_evaluations():
        files = choose(files, asked, what="evaluations") if asked else files
        lines = [line for line in run.read_metrics().records if min(files) <= line.iteration <= max(files)]
        outdated, remark = _superseded(lines, source)
        first = min(files.keys() - outdated, default=max(files))
        return files if asked else {iteration: files[iteration] for iteration in (first, max(files))}, remark
    spec = run.read_job().spec
    if not spec.evaluation.datasets:
        why = "its job has no spec.evaluation.datasets"
    elif not spec.storage.save_samples:
        why = "spec.storage.saveSamples is false"
    else:
        why = "none has finished yet, or the run has not stored any"
    raise ValueError(f"{run_dir}: has no responses of evaluations, because {why}; gvm eval --keep writes some")


def _superseded(lines: Sequence[IterationRecord], source: str | None) -> tuple[set[int], str]:
    """The iterations whose scores are not comparable with the latest, and why."""
    names = {name for line in lines for name in line.scores if source in (None, name)}
    outdated = [(at, name) for name in names for at in superseded(lines, name)]
    if not outdated:
        return set(), ""
    _, name = max(outdated)
    return {at for at, _ in outdated}, f"for {name}, {scoring_change(lines, name)}"


def by_prompt(
    files: Mapping[int, Path], query: Query, columns: Sequence[str], *, only_changed: bool
) -> tuple[list[list[Row]], int]:
    """Each prompt's responses in the order of the evaluations, for `query.limit` prompts, and the number that match.

    A prompt matches if one of its responses in the last of the files does.
    """
    last = max(files)
    keys = ("source", "prompt_id", *(SORT_COLUMNS.values() if query.sort else ()))
    matching = find([files[last]], replace(query, limit=0), keys)
    prompts = list(dict.fromkeys(map(_prompt, matching)))
    if only_changed:
        columns_read = ("source", "prompt_id", "outcome", "reward")
        ends = [list(find([files[at]], Query(), columns_read)) for at in (min(files), last)]
        graded = {row["source"] for row in ends[1] if row["outcome"] == "scored"}
        before, after = (_totals(rows, graded) for rows in ends)
        prompts = [prompt for prompt in prompts if before.get(prompt, 0) != after.get(prompt, 0)]
    chosen: dict[tuple[str, str], list[Row]] = {prompt: [] for prompt in prompts[: query.limit or None]}
    for row in find(files.values(), Query(prompt_id=query.prompt_id, source=query.source), columns):
        if _prompt(row) in chosen:
            chosen[_prompt(row)].append(row)
    return list(chosen.values()), len(prompts)


def _prompt(row: Row) -> tuple[str, str]:
    """IDs are only unique within a set."""
    return row["source"], row["prompt_id"]


def _totals(rows: Sequence[Row], graded: Collection[str]) -> Mapping[tuple[str, str], float]:
    """Each prompt's number of accepted responses, or the sum of its rewards in a set without verdicts."""
    values = defaultdict(list)
    for row in rows:
        values[_prompt(row)].append(row["reward"] or 0.0 if row["source"] in graded else row["outcome"] == "accepted")
    return {prompt: math.fsum(each) for prompt, each in values.items()}
