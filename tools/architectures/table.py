"""The table as the page docs/models.md shows it."""

import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from gvm_host.model_verdict import ModelSupport

PAGE = Path(__file__).parents[2] / "docs/models.md"
_TABLE = re.compile(r"^\| result \| model types \|\n(\|.*\n)+", re.MULTILINE)


def with_table(page: str, verdicts: Iterable[ModelSupport]) -> str:
    """The page, with a row for each result in place of its table."""
    types = defaultdict(list)
    for verdict in verdicts:
        types[_result(verdict)].append(f"`{verdict.model_type}`")
    rows = "".join(f"| {result} | {', '.join(kinds)} |\n" for (_, result), kinds in sorted(types.items()))
    return _TABLE.sub(lambda _: f"| result | model types |\n|---|---|\n{rows}", page)


def _result(verdict: ModelSupport) -> tuple[int, str]:
    """Its place in the table, and its text."""
    if verdict.untried:
        return 5, f"**not tried:** {verdict.untried}"
    if verdict.is_refused:
        return 4, f"**refused:** {verdict.all_weights}"
    if verdict.needs_adapter:
        return 3, f"**trains only with an adapter:** with all weights, {verdict.all_weights}"
    if verdict.adapter:
        return 2, f"**trains only without an adapter:** with one, {verdict.adapter}"
    if verdict.nccl:
        return 1, f"**trains, but not over NCCL:** there, {verdict.nccl}"
    return 0, "**trains**"
