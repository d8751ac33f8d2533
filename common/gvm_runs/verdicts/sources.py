"""Finds a source of a mixture whose responses are never accepted.

A policy that chooses prompts takes such a source for too hard and hardly samples it, although the cause is often a
reward that cannot read its answers. The run's overall figures then look healthy.
"""

from collections.abc import Iterator, Sequence

from gvm_api.finding import Finding
from gvm_api.iteration import IterationRecord, Source
from gvm_api.spec import JobSpec

_ENOUGH = 64
"""Responses without a single accepted one, after which a source is named."""


def never_accepted(spec: JobSpec, lines: Sequence[IterationRecord]) -> Finding | None:
    """A finding if some sources have had accepted responses, and others enough responses but no accepted one."""
    if spec.counts_rewards and spec.allocation.samples_every_prompt:
        is_graded = any(line.reward_mean != line.accept_rate for line in lines)
        if is_graded:  # the source is sampled as usual, and its rewards may still teach
            return None
    by_source = _by_source(lines)
    for line in lines:
        for name, source in (line.sources or {}).items():
            if line.graded_rewards and source.num_samples and source.accept_rate is None:
                by_source.pop(name, None)
    rejected = [name for name, results in by_source.items() if not any(source.accept_rate for _, source in results)]
    named = [name for name in rejected if sum(source.num_samples or 0 for _, source in by_source[name]) >= _ENOUGH]
    if not named or len(rejected) == len(by_source):
        return None
    return Finding(
        reason="SourceNeverAccepted",
        summary=f"no response is accepted for {'source' if len(named) == 1 else 'the sources'} {', '.join(named)}",
        evidence=f"none of at least {_ENOUGH} responses was, although other sources had accepted ones",
        advice="Read some with `gvm samples RUN --outcome rejected`. If they are correct, correct the source's answers "
        "or its reward. If they are wrong, it is too hard for the model so far",
    )


def records_on_sources(lines: Sequence[IterationRecord]) -> Iterator[IterationRecord]:
    """The few records that `never_accepted` needs: of each source the first with an accepted response, or its first."""
    for results in _by_source(lines).values():
        if accepted := next((line for line, source in results if source.accept_rate), None):
            yield accepted
            continue
        num_samples = 0
        for line, source in results:
            if num_samples < _ENOUGH:
                yield line
            num_samples += source.num_samples or 0


def _by_source(lines: Sequence[IterationRecord]) -> dict[str, list[tuple[IterationRecord, Source]]]:
    """The iterations in which each source had judged responses, with its figures."""
    results: dict[str, list[tuple[IterationRecord, Source]]] = {}
    for line in lines:
        for name, source in (line.sources or {}).items():
            if source.accept_rate is not None:
                results.setdefault(name, []).append((line, source))
    return dict(sorted(results.items()))
