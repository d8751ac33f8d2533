"""A run's iterations as text, for the terminal, the log, the status and the report."""

from collections.abc import Iterable, Sequence
from operator import attrgetter

from gvm_api.iteration import IterationRecord
from gvm_api.wording import MISSING, compact, counted, finite, percent, shortened
from gvm_runs.figures.decisions import changed_decisions, decision_text
from gvm_runs.figures.derived import (
    accept_rate_repeats_reward,
    gradient_share,
    has_estimated_reward,
    has_moved_since_sampling,
    is_loss_noise,
    training_reward,
)
from gvm_runs.figures.intervals import score_text
from gvm_runs.figures.score_limits import limits_in_run
from gvm_runs.figures.sft import sft_summary, start_label
from gvm_runs.figures.spending import PARTS, spending
from gvm_runs.figures.stages import largest_stages
from gvm_runs.figures.unjudged import reward_caveat, unjudged_advice, unjudged_share
from gvm_runs.figures.variance import RECENT_ITERATIONS

UNMOVED = "the model is unchanged"
UNCHANGED = f"no update was made; {UNMOVED}"
UNCHANGED_SINCE_SFT = f"{UNCHANGED} since SFT"
LEGEND = (
    "accuracy or mean reward: on held-out prompts; reward and len (tokens) are means\n"
    "over the training samples; with groups, entropy only covers those trained on;\n"
    "under gvm_auto, reward is an estimate over all prompts;\n"
    "gradient: share of sampled prompts that gave one"
)
_BEFORE = "before training"
_NUM_STAGES = 3


def summary_line(line: IterationRecord, max_iterations: int, *, width: int | None = None) -> str:
    """One iteration as text. Columns keep their position, with a dash for what was not measured.

    The most important columns come first, and those beyond `width` are left out. `LEGEND` explains the first ones, and
    `remarks` has the rest. Only the mark on a reward that leaves out many samples moves the later columns.

    Example:
        iteration  4/20  accuracy 0.807  reward 0.677  len   48  gradient  44 %   6.1 s  entropy 0.033
          KL to old policy 0.005  19.2k tokens     91 samples/s  loss -0.395  (sampling 2.9)
    """
    length = finite(line.response_tokens_mean)
    seconds = f"{_seconds(finite(line.stage_seconds('total'))):>6}"
    with_gradient = finite(gradient_share([line]))
    columns = [
        f"iteration {line.iteration:>{len(str(max_iterations))}}/{max_iterations}".ljust(len(_BEFORE)),
        _held_out_column(line),
        f"reward {_format_to_width(training_reward(line), 5)}{' (judged only)' if reward_caveat([line]) else ''}",
        f"len {MISSING if length is None else _length(length):>4}",
        *([f"KL to teacher {_format_to_width(line.teacher_kl, 5)}"] if line.teacher_kl is not None else []),
        f"gradient {MISSING if with_gradient is None else f'{100 * with_gradient:.0f} %':>5}",
        seconds,
        *(
            [f"KL to reference {_format_to_width(line.reference_kl, 5)}"] if line.reference_kl else []
        ),  # 0 if not measured
        f"entropy {_format_to_width(line.entropy, 5)}",
        *([f"chosen prompts' reward {_format_to_width(line.reward_mean, 5)}"] if has_estimated_reward([line]) else []),
        *([f"KL to old policy {_format_to_width(line.kl, 5)}"] if has_moved_since_sampling(line) else []),
        f"{compact(_generated_tokens(line)):>5} tokens",
        f"{compact(finite(line.samples_per_second)):>5} samples/s",
    ]
    if not (line.has_only_rewards or accept_rate_repeats_reward(line)):
        columns.append(f"accepted {_format_padded(finite(line.accept_rate), '.3f', 5)}")
    if not is_loss_noise(line):
        columns.append(f"loss {_format_to_width(line.loss, 6, sign='+')}")
    if not line.iteration and not line.eval:
        columns = ["start".ljust(len(columns[0])), seconds]
    elif not line.iteration:
        columns = [start_label([line]).ljust(len(columns[0])), columns[1], seconds]
    if stages := list(largest_stages([line]).items())[:_NUM_STAGES]:
        columns.append(f"({', '.join(f'{name} {seconds:.1f}' for name, seconds in stages)})")
    while width is not None and len(columns) > 1 and len("  ".join(columns)) > width:
        columns.pop()
    return "  ".join(columns).rstrip()


def _held_out_column(line: IterationRecord) -> str:
    score = next(iter((line.eval or {}).values()), None)
    if (score or line).has_only_rewards:
        return f"mean reward {_format_to_width(score.reward_mean if score else None, 5)}"
    return f"accuracy {_format_padded(finite(score.accuracy) if score else None, '.3f', 5)}"


def remarks(line: IterationRecord, earlier: Iterable[IterationRecord] = ()) -> list[str]:
    """The lines below an iteration's: evaluations, now and then the cost, decisions that changed, and warnings."""
    earlier = sorted((record for record in earlier if record.iteration < line.iteration), key=attrgetter("iteration"))
    before = earlier[-1] if earlier else None
    is_due = line.iteration == 1 or line.iteration % RECENT_ITERATIONS == 0
    decisions = [decision_text(name, decision) for name, decision in changed_decisions(line, before).items()]
    sft = [f"SFT: {sft_summary([line])}"] if line.sft else []
    limits = [
        f"{name}: {'; '.join(clauses)}"
        for name in line.scores
        if (clauses := limits_in_run([*earlier, line], name, with_unjudged=False))
    ]
    warnings = iteration_warnings(line)
    if unjudged_share([line]) and not unjudged_share(earlier):
        warnings.append(f"the reward leaves out what was not judged: {unjudged_advice([line])}")
    if line.num_penalised:
        warnings.append(f"{counted(line.num_penalised, 'sample')} failed or timed out, and count as wrong")
    return [*sft, *_evaluations(line), *limits, *(_overview(line) if is_due else ()), *decisions, *warnings]


def _evaluations(line: IterationRecord) -> list[str]:
    others = [
        f"{name} {_format_padded(finite(score.accuracy) if score else None, '.3f', 0)}"
        for name, score in list((line.eval or {}).items())[1:]
        if not (score and score.has_only_rewards)
    ]
    passes = [
        f"{name}: " + ", ".join(f"pass@{k} {_format_padded(chance, '.3f', 0)}" for k, chance in score.pass_at.items())
        for name, score in line.scores.items()
        if score.pass_at
    ]
    rewards = [
        f"{score.label('reward')} on {name} {score_text(score, 'reward')}"
        for name, score in line.scores.items()
        if score.is_graded
    ]
    return [*([f"accuracy on {', '.join(others)}"] if others else []), *rewards, *passes]


def _overview(line: IterationRecord) -> list[str]:
    spent = spending(line)
    shares = [f"{percent(share)} {PARTS[part]}" for part, share in (spent.shares if spent else {}).items() if share]
    facts = {f"{name} in this iteration": text for name, text in task_facts([line]).items()}
    facts["cost so far"] = ", ".join(shares)
    return [f"{name}: {text}" for name, text in facts.items() if text]


def task_facts(lines: Sequence[IterationRecord]) -> dict[str, str]:
    """Reward parts, sources and episodes of these iterations together, as far as the job has them."""
    facts = {"reward parts": _parts(lines), "sources": "; ".join(source_facts(lines)), "per episode": _episodes(lines)}
    return {name: text for name, text in facts.items() if text}


def _parts(lines: Sequence[IterationRecord]) -> str:
    scores: dict[str, list[tuple[float, int]]] = {}
    for name, part in (named_part for line in lines for named_part in (line.reward_parts or {}).items()):
        if part.mean is not None and part.num_scored:
            scores.setdefault(name, []).append((part.mean, part.num_scored))
    means = {
        name: sum(mean * n for mean, n in part_scores) / sum(n for _, n in part_scores)
        for name, part_scores in scores.items()
    }
    return ", ".join(f"{name} {mean:.3f}" for name, mean in means.items())


def source_shares(lines: Sequence[IterationRecord]) -> dict[str, tuple[float, float]]:
    """Each source's share of the prompts and of the samples of these iterations."""
    sources = [named_source for line in lines for named_source in (line.sources or {}).items()]
    num_prompts = sum(source.num_prompts or 0 for _, source in sources) or 1
    num_samples = sum(source.num_samples or 0 for _, source in sources) or 1
    return {
        name: (
            sum(source.num_prompts or 0 for source_name, source in sources if source_name == name) / num_prompts,
            sum(source.num_samples or 0 for source_name, source in sources if source_name == name) / num_samples,
        )
        for name in dict(sources)
    }


def source_facts(lines: Sequence[IterationRecord]) -> list[str]:
    """`source_shares` in words, one text for each source."""
    return [
        f"{name} {percent(prompts)} of prompts, {percent(samples)} of samples"
        for name, (prompts, samples) in source_shares(lines).items()
    ]


def _episodes(lines: Sequence[IterationRecord]) -> str:
    episodic = [line for line in lines if line.turns_mean is not None]
    if not (num := sum(line.num_samples for line in episodic)):
        return ""
    turns = sum((line.turns_mean or 0) * line.num_samples for line in episodic)
    calls, tokens = sum(line.num_tool_calls or 0 for line in episodic), sum(line.tokens_tool or 0 for line in episodic)
    seconds = sum(line.tool_seconds or 0 for line in episodic)
    tools = f"{calls / num:.1f} calls, {tokens / num:.0f} tool tokens, {seconds / num:.2f} s in tools"
    return f"{turns / num:.1f} turns, {tools}"


def iteration_warnings(line: IterationRecord) -> list[str]:
    """The warnings among an iteration's `remarks`."""
    unjudged = [("", unjudged_fraction(line), line.unjudged_message)]
    unjudged += [
        (f" of {name}", score.unjudged_fraction, score.unjudged_message) for name, score in line.scores.items()
    ]
    warnings = [
        f"warning: {percent(fraction)} of the samples{where} were not judged" + (f": {shortened(why)}" if why else "")
        for where, fraction, why in unjudged
        if fraction
    ]
    if line.num_updates_skipped:
        warnings.append(f"warning: {counted(line.num_updates_skipped, 'update')} skipped: loss or gradient not finite")
    return warnings


def tool_trouble(line: IterationRecord) -> str:
    """How many tool calls raised, with the most frequent message. Empty if none did."""
    if not line.num_tool_errors:
        return ""
    calls = counted(line.num_tool_calls or line.num_tool_errors, "tool call")
    return f"{line.num_tool_errors:,} of {calls} failed: {shortened(line.tool_error_message or 'no message')}"


def unchanged_message(lines: Sequence[IterationRecord]) -> str:
    """A message that no update of the run had a gradient, and why. Empty if one had, or if that was not recorded."""
    trained = [line for line in lines if line.iteration > 0]
    if {line.grad_norm for line in trained} - {None} == {0} and len(trained) == trained[-1].iteration:
        since = " since SFT" if lines[0].sft else ""
        return f"{UNMOVED}{since}, apart from any weight decay: the gradient of every update was 0"
    if not trained or trained[-1].step != 0:
        return ""
    return f"{UNCHANGED_SINCE_SFT if lines[0].sft else UNCHANGED}: {why_unchanged(trained)}"


def why_unchanged(lines: Sequence[IterationRecord]) -> str:
    """Why these iterations have taught the model nothing."""
    if num_skipped := sum(line.num_updates_skipped or 0 for line in lines):
        return f"{counted(num_skipped, 'update')} had a loss or gradient that was not finite"
    num_samples, rate = sum(line.num_samples for line in lines), accept_rate(lines)
    if not num_samples:
        return "no response was sampled; raise spec.allocation.samplesPerPrompt"
    responses = counted(num_samples, "response")
    if lines[-1].has_only_rewards:
        causes = [f"{responses} were scored, but no prompt's responses gave a gradient"]
        causes += ["the algorithm needs different rewards among the responses to one prompt"]
    elif rate is None:
        why = next((line.unjudged_message for line in reversed(lines) if line.unjudged_message), None)
        causes = [f"none of {responses} could be judged" + (f" ({shortened(why)})" if why else "")]
    elif rate == 0:
        causes = [f"none of {responses} was accepted"]
    elif (unjudged := unjudged_share(lines)) > 1 - rate:
        causes = [
            f"{percent(unjudged)} of {responses} were not judged, and {percent(rate)} of the others were accepted"
        ]
        causes.append(unjudged_advice(lines))
    else:
        causes = [f"{percent(rate)} of {responses} were accepted, but no prompt's responses gave a gradient"]
        causes += ["the algorithm needs different rewards among the responses to one prompt"]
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
    return (line.num_samples - line.num_judged) / line.num_samples if line.num_samples else None


def _generated_tokens(line: IterationRecord) -> float | None:
    by_stage = [tokens for tokens in (line.tokens_generated_pilot, line.tokens_generated_main) if tokens is not None]
    return sum(by_stage) if by_stage else None


def _format_padded(value: float | None, form: str, width: int) -> str:
    return (MISSING if value is None else format(value, form)).ljust(width)


def _format_to_width(value: float | None, width: int, *, sign: str = "") -> str:
    """A number with as many decimals as fit, up to three: 0.395, 12.25, -0.25. A tiny value has an exponent: 4e-05."""
    if (value := finite(value)) is None:
        return MISSING.ljust(width)
    fitting = (text for digits in (3, 2, 1, 0) if len(text := f"{value:{sign}z.{digits}f}") <= width)
    with_exponent = f"{value:{sign}.0e}"
    is_tiny = 0 < abs(value) < 1e-3 and len(with_exponent) <= width
    return (with_exponent if is_tiny else next(fitting, with_exponent)).ljust(width)


def _length(tokens: float) -> str:
    """A length in at most four characters: 48, 3072, 16k."""
    return f"{tokens:.0f}" if tokens < 9999.5 else f"{tokens / 1000:.0f}k"


def _seconds(value: float | None) -> str:
    """A duration in at most six characters: 6.1 s, 1234 s, 3.5 h."""
    if value is None:
        return f"{MISSING} s"
    return f"{value:.1f} s" if value < 99.95 else f"{value:.0f} s" if value < 9999.5 else f"{value / 3600:.1f} h"
