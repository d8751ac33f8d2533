"""Figures over several iterations, and whether and why they have left the model unchanged."""

from collections import Counter
from collections.abc import Sequence

from gvm_api.iteration import IterationRecord
from gvm_api.wording import counted, percent, shortened
from gvm_runs.figures.unjudged import unjudged_advice, unjudged_share

UNMOVED = "the model is unchanged"
UNCHANGED = f"no update was made; {UNMOVED}"
UNCHANGED_SINCE_SFT = f"{UNCHANGED} since SFT"
_NO_GRADIENT = (
    "no prompt's responses gave a gradient; the algorithm needs different rewards among the responses to one prompt"
)


def source_shares(lines: Sequence[IterationRecord]) -> dict[str, tuple[float, float]]:
    """Each source's share of the prompts and of the samples of these iterations."""
    prompts, samples = Counter[str](), Counter[str]()
    for line in lines:
        for name, source in (line.sources or {}).items():
            prompts[name] += source.num_prompts or 0
            samples[name] += source.num_samples or 0
    return {name: (prompts[name] / (prompts.total() or 1), samples[name] / (samples.total() or 1)) for name in prompts}


def tool_trouble(line: IterationRecord) -> str:
    """How many tool calls raised, with the most frequent message. Empty if none did."""
    if not line.num_tool_errors:
        return ""
    calls = counted(line.num_tool_calls or line.num_tool_errors, "tool call")
    return f"{line.num_tool_errors:,} of {calls} failed: {shortened(line.tool_error_message or 'no message')}"


def unchanged_message(lines: Sequence[IterationRecord]) -> str:
    """A message that no update of the run had a gradient, and why. Empty if one had, or if that was not recorded."""
    return ": ".join(unchanged_and_why(lines) or ())


def unchanged_and_why(lines: Sequence[IterationRecord]) -> tuple[str, str] | None:
    """The verdict and the cause in an `unchanged_message`."""
    trained = [line for line in lines if line.iteration > 0]
    if {line.grad_norm for line in trained} - {None} == {0} and trained[0].iteration == 1:
        since = " since SFT" if lines[0].sft else ""
        return f"{UNMOVED}{since}, apart from any weight decay", "the gradient of every update was 0"
    if not trained or trained[-1].step != 0:
        return None
    return UNCHANGED_SINCE_SFT if lines[0].sft else UNCHANGED, why_unchanged(trained)


def why_unchanged(lines: Sequence[IterationRecord]) -> str:
    """Why these iterations have taught the model nothing."""
    if num_skipped := sum(line.num_updates_skipped or 0 for line in lines):
        return f"{counted(num_skipped, 'update')} had a loss or gradient that was not finite"
    num_samples, rate = sum(line.num_samples for line in lines), accept_rate(lines)
    if not num_samples:
        return "no response was sampled; raise spec.allocation.samplesPerPrompt"
    responses = counted(num_samples, "response")
    if lines[-1].has_only_rewards:
        causes = [f"{responses} were scored, but {_NO_GRADIENT}"]
    elif rate is None:
        why = next((line.unjudged_message for line in reversed(lines) if line.unjudged_message), None)
        causes = [f"none of {responses} could be judged" + (f" ({shortened(why)})" if why else "")]
    elif rate == 0:
        causes = [f"none of {responses} was accepted"]
    elif (unjudged := unjudged_share(lines)) > 1 - rate:
        share = f"{percent(unjudged)} of {responses} were not judged"
        causes = [f"{share}, and {percent(rate)} of the others were accepted", unjudged_advice(lines)]
    else:
        causes = [f"{percent(rate)} of {responses} were accepted, but {_NO_GRADIENT}"]
    if num_cut := round(sum((line.truncated_fraction or 0) * line.num_samples for line in lines)):
        causes.append(f"{percent(num_cut / num_samples)} were cut off at spec.rollout.maxResponseTokens")
    return "; ".join(causes)


def accept_rate(lines: Sequence[IterationRecord]) -> float | None:
    """Accepted share of all judged samples of these iterations. None if there are none."""
    rates = [(line.accept_rate, line.num_judged) for line in lines if line.accept_rate is not None]
    num_judged = sum(num for _, num in rates)
    return sum(rate * num for rate, num in rates) / num_judged if num_judged else None


def unjudged_fraction(line: IterationRecord) -> float | None:
    """Share of an iteration's samples that could not be judged. None if nothing was sampled."""
    return unjudged_share([line]) if line.num_samples else None
