"""The closing table of `gvm run`. It has about ten rows, and leaves everything else to the report."""

import shlex
from collections.abc import Mapping, Sequence
from textwrap import TextWrapper

from rich.text import Text

from gvm_api.finding import Finding
from gvm_api.iteration import METRICS, IterationRecord, Metric
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.wording import counted, percent
from gvm_cli.records.figures import duration, total
from gvm_cli.terminal import printable
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.derived import has_estimated_reward, reward_curve
from gvm_runs.figures.evaluations import change, code_change, scores_of, scoring_change, values_of
from gvm_runs.figures.intervals import score_text
from gvm_runs.figures.score_limits import limits_in_run
from gvm_runs.figures.sft import sft_summary, start_label
from gvm_runs.figures.unjudged import reward_caveat
from gvm_runs.models import RunModels
from gvm_runs.verdicts.judgement import findings
from gvm_runs.verdicts.relevant import with_current_reward

_COLUMNS = 100


def closing_rows(
    run: RunDirectory,
    job: GVMTrainingJob,
    lines: Sequence[IterationRecord],
    *,
    report: str,
    peak_memory_bytes: int,
    num_restarts: int = 0,
) -> dict[str, str]:
    """What a run has achieved, what it took, and where its models are. What was not measured has no row."""
    trained = [line for line in lines if line.iteration > 0]
    read = [f"gvm samples {run.path} --eval"] if run.find_evaluations() else []
    restarts = [f"{counted(num_restarts, 'restart')} of the learner"] if num_restarts else []
    has_one_reward = not code_change(lines) and len(with_current_reward(trained)) == len(trained)
    warnings = [finding.text for finding in _findings(run, job.spec, lines)]
    rows = {
        "SFT": "\n".join([sft_summary(lines).replace(", ", "\n"), *_limits_of_other_sets(lines)]),
        **_held_out_rows(run, job.spec, lines),
        "warning": "\n".join(filter(None, [*warnings, RunModels(run, job.spec).doubt])),
        **(_training_rows(trained, has_one_reward=has_one_reward) if trained else {}),
        "time, memory": "\n".join([*_time(trained), *restarts, f"peak memory {peak_memory_bytes / 2**30:.1f} GiB"]),
        "checkpoint": str(run.final_model),
        "best checkpoint": _best(run, job.spec, lines),
        "report": report,
        "next": "\n".join([*read, *_export_commands(run, job.spec, lines)]),
    }
    return {name: value for name, value in rows.items() if value}


def resume_command(run: RunDirectory, spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    """The command with which a finding advises another learning rate. Empty if none does."""
    return next(filter(None, (finding.resume_command for finding in _findings(run, spec, lines))), "")


def _findings(run: RunDirectory, spec: JobSpec, lines: Sequence[IterationRecord]) -> list[Finding]:
    return [finding.for_run(shlex.quote(str(run.path))) for finding in findings(spec, lines)]


def closing_table(rows: Mapping[str, str], width: int = _COLUMNS) -> Text:
    """The rows, at most 100 columns wide. Paths and commands are never broken, so that they can be copied."""
    indent = min(max(map(len, rows)), _COLUMNS // 4) + 2
    room, table = max(min(width, _COLUMNS) - indent, 20), Text()
    wrapper = TextWrapper(room, break_long_words=False, break_on_hyphens=False)
    for name, value in rows.items():
        lines = printable(value).splitlines()
        if name != "next":
            lines = [part for line in lines for part in wrapper.wrap(line)]
        if len(name) + 2 > indent:
            lines.insert(0, "")
        table.append(f"\n{printable(name):<{indent}}", style="bold")
        table.append(("\n" + " " * indent).join(lines), style="yellow" if name == "warning" else "")
    return table


def _limits_of_other_sets(lines: Sequence[IterationRecord]) -> list[str]:
    """Only the row of SFT has scores on other sets than the first."""
    names = list(lines[0].scores)[1:] if sft_summary(lines) else []
    return [f"{name}: {limit}" for name in names for limit in limits_in_run(lines, name, 0)]


def _held_out_rows(run: RunDirectory, spec: JobSpec, lines: Sequence[IterationRecord]) -> dict[str, str]:
    """Accuracy and mean reward on the first evaluation set."""
    if not spec.evaluation.datasets or not (scores := scores_of(lines, name := spec.evaluation.datasets[0].name)):
        return {}
    last = scores[max(scores)]
    accuracy, reward = (_describe_change(run, lines, name, metric) for metric in METRICS)
    limits = limits_in_run(lines, name, with_unjudged=False)
    remarks = list(filter(None, [scoring_change(lines, name), *limits]))
    if last.has_only_rewards:
        return {f"{last.label('reward')} {name}": "\n".join([reward, *remarks])}
    return {
        f"accuracy {name}": "\n".join(filter(None, [accuracy, *remarks])),
        f"{last.label('reward')} {name}": "" if reward == accuracy else reward,
    }


def _describe_change(run: RunDirectory, lines: Sequence[IterationRecord], name: str, metric: Metric) -> str:
    """The first and the last result, and the change between them."""
    scores, measured, parts = scores_of(lines, name), list(values_of(lines, name, metric)), []
    for iteration in sorted({*measured[:1], *measured[-1:]}):
        score, when = scores[iteration], f"after iteration {iteration}" if iteration else start_label(lines)
        unjudged = f", {percent(score.unjudged_fraction)} not judged" if score.unjudged_fraction else ""
        parts.append(f"{score_text(score, metric)} {when}{unjudged}")
    if difference := change(run, lines, name, metric=metric):
        parts.append(f"change {difference.text}")
    return "\n".join(parts)


def _training_rows(lines: Sequence[IterationRecord], *, has_one_reward: bool) -> dict[str, str]:
    last = lines[-1]
    num_samples = last.samples_total or total(lines, lambda line: line.num_samples)
    num_tokens = last.tokens_total or total(lines, lambda line: line.tokens_generated)
    parts = [counted(num_samples, "response") + (f" with {counted(num_tokens, 'token')}" if num_tokens else "")]
    if has_one_reward and len(rewards := reward_curve(lines)) > 1:
        parts.append(f"mean reward {rewards[0]:.3f} at first, {rewards[-1]:.3f} at the end")
        if caveat := reward_caveat([lines[0], last]):
            parts.append(f"({caveat})")
        elif has_estimated_reward(lines):
            parts.append("(estimated for the whole data set)")
    return {
        "training samples": "\n".join(parts),
        "optimiser steps": "" if last.step is None else f"{last.step:,} in {counted(last.iteration, 'iteration')}",
    }


def _time(lines: Sequence[IterationRecord]) -> list[str]:
    seconds = total(lines, lambda line: line.stage_seconds("total"))
    in_all = f"{duration(lines[-1].elapsed_seconds)} in all, " if lines and lines[-1].elapsed_seconds else ""
    return [f"{in_all}{duration(seconds)} in iterations"] if seconds else []


def _export_commands(run: RunDirectory, spec: JobSpec, lines: Sequence[IterationRecord]) -> list[str]:
    """Also names the result of sft if no iteration has improved on it, although none is clearly worse."""
    command, models = f"gvm export {run.path} my-model", RunModels(run, spec)
    if (good := models.good.default(models.iterations)) is None and models.lack_of_good_model:
        return []
    if good is not None and (models.good.excludes_later_models or not good.iteration) and spec.algorithm.max_iterations:
        return [f"{command}  # the {good.role} model, from iteration {good.iteration}"]
    if spec.sft is None or models.best is None or 0 not in models.iterations:
        return [command]
    values = values_of(lines, spec.evaluation.datasets[0].name, spec.evaluation.metric)
    if 0 not in values or values[models.best.iteration] > values[0]:
        return [command]
    return [command, f"{command} --checkpoint 0  # the model after SFT, which scores at least as high"]


def _best(run: RunDirectory, spec: JobSpec, lines: Sequence[IterationRecord]) -> str:
    if (best := RunModels(run, spec).best) is None:
        return ""
    name, metric, iteration = spec.evaluation.datasets[0].name, spec.evaluation.metric, best.iteration
    path = run.best_model if run.best_model.resolve() == best.model.resolve() else best.model
    if iteration not in (values := values_of(lines, name, metric)):  # no later evaluation was conclusive
        return f"{path}\niteration {iteration}, by a score from before the settings changed"
    label = scores_of(lines, name)[iteration].label(metric)
    parts = [str(path), f"iteration {iteration}, {label} {values[iteration]:.3f} on {name}"]
    if iteration == 0:
        parts.append("the result of SFT, because no iteration has left a good model")
    elif 0 in values and values[iteration] <= values[0]:
        parts.append(f"no higher than {start_label(lines)} ({values[0]:.3f})")
    elif iteration == lines[-1].iteration:
        parts.append("the same model as the final one")
    elif (difference := change(run, lines, name, iteration, metric=metric, is_best=True)) and difference.caveat:
        parts += [f"change {difference.text}", difference.caveat]
    if iteration != max(values):
        parts += limits_in_run(lines, name, iteration)
    if len(set(values.values())) == 1 < len(set(values_of(lines, name, "reward").values())):
        parts.append("only the mean reward has changed; to choose by that, set spec.evaluation.metric: reward")
    return "\n".join(parts)
