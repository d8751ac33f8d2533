"""An iteration as one line and its warnings, for the terminal and the log."""

from collections.abc import Iterable, Iterator

from gvm_api.iteration import EvaluationScore, IterationRecord, Metric
from gvm_api.wording import MISSING, counted, finite, percent, shortened, without_numbers
from gvm_runs.figures.derived import accept_rate_repeats_reward, training_reward
from gvm_runs.figures.score_limits import score_limits
from gvm_runs.figures.sft import start_label
from gvm_runs.figures.summary import unjudged_fraction
from gvm_runs.figures.unjudged import reward_caveat, unjudged_advice, unjudged_share


def summary_line(line: IterationRecord, max_iterations: int, metric: Metric = "accuracy") -> str:
    """One iteration as text. Columns keep their position, with a dash for what was not measured.

    The first held-out set's score in the job's `metric` comes first, and any other scores last.

    Example:
        iteration  4/20  accuracy 0.807  reward 0.677  len   48  cut off  12 %   6.1 s
    """
    place = f"iteration {line.iteration:>{len(str(max_iterations))}}/{max_iterations}".ljust(len("before training"))
    first = next(iter((line.eval or {}).values()), None)
    is_graded = first.is_graded if first else line.reward_mean is not None and not accept_rate_repeats_reward(line)
    by_reward = metric == "reward" and is_graded
    label = "eval reward"  # as in TRL, beside "reward"
    first = first or EvaluationScore()
    held_out = f"{label} {_number(first.reward_mean)}" if by_reward else _score(first, line, reward_label=label)
    seconds = f"{_seconds(finite(line.stage_seconds('total'))):>6}"
    if not line.iteration:
        columns = [(start_label([line]) if line.eval else "start").ljust(len(place)), held_out if line.eval else ""]
    else:
        length, cut_off = finite(line.response_tokens_mean), finite(line.truncated_fraction)
        columns = [
            place,
            held_out,
            f"reward {_number(training_reward(line))}{' (judged only)' if reward_caveat([line]) else ''}",
            f"len {or_dash(length, '.0f'):>4}",
            f"cut off {MISSING if cut_off is None else f'{100 * cut_off:.0f} %':>5}",
            "" if line.teacher_kl is None else f"KL to teacher {_number(line.teacher_kl)}",
        ]
    return "  ".join(filter(None, [*columns, seconds, *_other_scores(line, by_reward=by_reward)])).rstrip()


def _score(score: EvaluationScore, line: IterationRecord, reward_label: str = "mean reward") -> str:
    if score.has_only_rewards or (score.accuracy is None and line.has_only_rewards):
        return f"{reward_label} {_number(score.reward_mean)}"
    return f"accuracy {_number(score.accuracy)}"


def _other_scores(line: IterationRecord, *, by_reward: bool) -> Iterator[str]:
    """`by_reward`: the line begins with the first set's mean reward, instead of its accuracy."""
    for place, (name, score) in enumerate(line.scores.items()):
        parts = [_score(score, line)] if place else []
        if score.is_graded and not score.has_only_rewards:
            reward = f"{score.label('reward')} {_number(score.reward_mean)}"
            parts.append(_score(score, line) if by_reward and not place else reward)
        parts += [f"pass@{k} {_number(chance)}" for k, chance in (score.pass_at or {}).items()]
        if parts:
            yield ("" if by_reward and len(line.scores) == 1 else f"{name}: ") + ", ".join(parts)


def iteration_warnings(line: IterationRecord, earlier: Iterable[IterationRecord] = ()) -> list[str]:
    """What went wrong in an iteration. Advice, a failure's message and what limits a score are said only once."""
    earlier = [record for record in earlier if record.iteration < line.iteration]
    messages = [record.unjudged_message for record in earlier]
    messages += [score.unjudged_message for record in earlier for score in record.scores.values()]
    known = set(map(without_numbers, filter(None, messages)))
    unjudged = [("", unjudged_fraction(line), line.unjudged_message)]
    unjudged += [(f" of {name}", each.unjudged_fraction, each.unjudged_message) for name, each in line.scores.items()]
    warnings = [
        f"{percent(fraction)} of the samples{where} were not judged"
        + (f": {shortened(why)}" if why and without_numbers(why) not in known else "")
        for where, fraction, why in unjudged
        if fraction
    ]
    if unjudged_share([line]) and not unjudged_share(earlier):
        warnings.append(f"the reward leaves out what was not judged: {unjudged_advice([line])}")
    if line.num_penalised:
        warnings.append(f"{counted(line.num_penalised, 'sample')} failed or timed out, and count as wrong")
    if line.num_updates_skipped:
        warnings.append(f"{counted(line.num_updates_skipped, 'update')} skipped: loss or gradient not finite")
    for name, score in line.scores.items():
        previous = [record.scores[name] for record in earlier if name in record.scores][-1:]
        said = {without_numbers(limit) for each in previous for limit in score_limits(each, with_unjudged=False)}
        if new := [limit for limit in score_limits(score, with_unjudged=False) if without_numbers(limit) not in said]:
            warnings.append(f"in {name}, {'; '.join(new)}")
    return [f"warning: {warning}" for warning in warnings]


def or_dash(value: float | None, form: str = "") -> str:
    """A number in this format, or a dash if it was not measured."""
    return MISSING if value is None else format(value, form)


def _number(value: float | None) -> str:
    """Five characters, with as many decimals as fit: 0.395, 12.25, -0.25. A tiny value has an exponent: 4e-05."""
    if (value := finite(value)) is None:
        return MISSING.ljust(5)
    fitting = (text for digits in (3, 2, 1, 0) if len(text := f"{value:z.{digits}f}") <= 5)
    return (f"{value:.0e}" if 0 < value < 1e-3 else next(fitting, f"{value:.0e}")).ljust(5)


def _seconds(value: float | None) -> str:
    """A duration in at most six characters: 6.1 s, 1234 s, 3.5 h."""
    if value is None:
        return f"{MISSING} s"
    return f"{value:.1f} s" if value < 99.95 else f"{value:.0f} s" if value < 9999.5 else f"{value / 3600:.1f} h"
