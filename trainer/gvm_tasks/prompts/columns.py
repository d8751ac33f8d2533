"""Checksums of the columns that a reward or an environment reads, besides the prompt and the answer."""

import hashlib
import json
from collections.abc import Collection, Mapping

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec
from gvm_tasks.prompts.cells import folded, plain
from gvm_tasks.prompts.prompt_set import PromptSet, by_source
from gvm_tasks.prompts.row_record import RowRecord


def column_checksums(
    spec: JobSpec,
    training: PromptSet,
    read: Collection[str] | None,
    recorded: Mapping[str, str],
    rows: RowRecord | None = None,
) -> dict[str, str]:
    """The checksum of each column in `read`, over the rows of the training prompts. None stands for all columns.

    Raises:
        SpecError: a checksum differs from the one `recorded` by the run that is being resumed, and its record of
            the `rows` does not show that this is only because some were removed.
    """
    sources = by_source(training)
    names = {*recorded, *(name for source in sources for name in source.problems.rows.columns)}
    if spec.environment is not None and (spec.environment.class_ or spec.environment.agent):
        read = None
    if read is None:  # the run keeps its known rates, and the prompts' checksum has the content of images
        names -= {spec.allocation.known_rates and spec.allocation.known_rates.column, spec.dataset.image_field}
    digests = {name: hashlib.sha256() for name in sorted(names) if read is None or folded(name) in map(folded, read)}
    for source in sources if digests else ():
        for number in source.numbers:
            row = plain(source.problems.rows.rows[number - 1])
            for name, digest in digests.items():
                digest.update(json.dumps([row.get(name)], sort_keys=True, default=str).encode())
    checksums = {name: digest.hexdigest() for name, digest in digests.items()}
    for name in (name for name, checksum in checksums.items() if recorded.get(name, checksum) != checksum):
        if (first := rows.first_change(training, name) if rows else None) == "":
            continue
        raise SpecError(
            "spec.dataset.path",
            f"the column {name!r} of {spec.dataset.paths!r}, which the reward or the environment "
            f"{'may read' if read is None else 'reads'}, has changed since this run started"
            + (f", first in {first}" if first else ""),
            "restore it, or start anew with gvm run FILE --new, or as a job with another name",
        )
    return checksums
