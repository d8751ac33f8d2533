"""The model card: what was trained on what, how to ask it, and what was measured.

A card may be published, so it has only chosen fields of the job: no variables, addresses or directories.
"""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from gvm_api import resolved, yaml_format
from gvm_api.iteration import METRICS, IterationRecord
from gvm_api.job_file.copies import keys_in, public
from gvm_api.job_models import JobModel, as_written
from gvm_api.keys import HIDDEN, SHORTEST_KEY
from gvm_api.spec import DataSpec, JobSpec
from gvm_api.spec.environment import EnvironmentSpec
from gvm_api.spec.teacher import TeacherSpec
from gvm_cli.export.base import Base, source_job
from gvm_cli.export.serve_command import ServeCommand
from gvm_cli.export.writing import Format
from gvm_host.model_folder import is_adapter, is_hub_id, read_adapter_config
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import change, code_change, scores_of, scoring_change, superseded, values_of
from gvm_runs.figures.intervals import score_text
from gvm_runs.figures.score_limits import limits_in_run
from gvm_runs.figures.sft import score_before_sft, sft_summary, start_label
from gvm_runs.figures.summary import unchanged_and_why
from gvm_runs.history import Switch, changes_text
from gvm_runs.inputs import RunInputs, SourceJob
from gvm_runs.models import ChosenModel
from gvm_runs.verdicts.collapse import REWARD_FALLING
from gvm_runs.verdicts.good_models import GoodModels
from gvm_runs.verdicts.judgement import findings


def model_card(
    run: RunDirectory,
    spec: JobSpec,
    lines: Sequence[IterationRecord],
    chosen: ChosenModel,
    base: Base,
    *,
    name: str,
    form: Format,
    notes: Sequence[str],
    program: str = "",
    serving: ServeCommand | None = None,
    switches: Sequence[Switch] = (),
) -> str:
    """The text of README.md.

    `name` is the model's repository or folder, `notes` say how to sample from it, and `program` is its `snippet`.
    A model that was trained on episodes has `serving` instead.
    `spec` has the settings that trained the chosen iteration, and `switches` are the changes that led to them.
    """
    algorithms = [
        *(switch.after.job.spec.algorithm for switch in switches if switch.after.last_iteration),
        spec.algorithm,
    ]
    has_teacher = any(algorithm.teacher is not None for algorithm in algorithms)
    methods, phases = [], []
    if spec.sft is not None:
        methods.append("sft")
        phases.append("supervised fine-tuning (SFT)")
    if chosen.iteration > 0:
        methods += ["reinforcement-learning", *dict.fromkeys(a.name for a in algorithms if a.trains_on_reward)]
        if has_teacher:
            methods.append("distillation")
        phases.append("reinforcement learning")
    source = source_job(run, spec.model.path)
    hub_model = base.path if base.is_on_hub else None
    if source is not None and form == "merged":  # an adapter only fits the copy
        hub_model = source.hub_model
    metadata = {
        "library_name": "peft" if form == "adapter" else "transformers",
        "pipeline_tag": "image-text-to-text" if spec.has_images else "text-generation",
        **({"base_model": hub_model} if hub_model else {}),
        "tags": ["gvm", *methods, *(["lora"] if spec.model.lora else [])],
    }
    origin = _code(base.path if base.is_on_hub else Path(base.path).name)
    origin += f" (revision {_code(base.revision)})" if base.revision else ""
    if JobModel.copied_to(spec.model.path) and not (form == "adapter" and base.is_on_hub):
        origin = _model_of_job(spec.model.path, source)
        if form == "adapter" and base.adapter:
            origin = f"the base of {origin}"
    kind = "A LoRA adapter for" if form == "adapter" else "A fine-tuned version of"
    facts = [
        *_starting_adapter(run),
        *_training_facts(run, spec, _records_until(lines, chosen), chosen),
        _weights_fact(run, spec, chosen, base),
        *(f"**Changed {switch.when}:** {_code(changes_text(switch.changes))}" for switch in switches),
    ]
    parts = [
        f"---\n{yaml_format.dump(metadata)}---",
        f"# {_name(name.rpartition('/')[2])}",
        f"{kind} {origin}, trained by {' and then '.join(phases)} with the GVM operator. The "
        f"licences of that model{', of its teacher' if has_teacher else ''} and of the training data apply.",
        *(f"> **Warning.** {_escape_markdown(warning)}" for warning in health_warnings(spec, lines, chosen)),
        "## Training",
        *(["The settings changed during training. These are the last ones, then the changes."] if switches else []),
        "\n".join(f"- {line}" for line in facts),
        "## Prompts",
        "It was trained on prompts of this form, and may do worse on others.",
        _code_block(yaml_format.dump_quoted(public(_prompts(spec))), "yaml"),
        *_use(spec, program, serving),
        "## Sampling",
        " ".join(notes),
        "## Evaluation",
        "\n".join(f"- {line}" for line in evaluation(run, spec, lines, chosen)) or "This checkpoint was not evaluated.",
    ]
    card = "\n\n".join(parts) + "\n"
    for key in keys_in(_prompts(spec)):  # the program has them too
        card = card.replace(key, HIDDEN) if len(key) >= SHORTEST_KEY else card
    return card


def health_warnings(spec: JobSpec, lines: Sequence[IterationRecord], chosen: ChosenModel) -> list[str]:
    """The findings that the run had when it wrote the chosen model, except a doubt that a collapse has settled."""
    until = _records_until(lines, chosen)
    verdict, _ = unchanged_and_why(until) or ("", "")
    unchanged = [f"{verdict[0].upper()}{verdict[1:]}."] if verdict else []
    settled = REWARD_FALLING if GoodModels(spec, lines).collapse else None
    return [*unchanged, *(finding.public_text for finding in findings(spec, until) if finding.reason != settled)]


def _records_until(lines: Sequence[IterationRecord], chosen: ChosenModel) -> list[IterationRecord]:
    return [line for line in lines if line.iteration <= chosen.iteration]


def _training_facts(
    run: RunDirectory, spec: JobSpec, lines: Sequence[IterationRecord], chosen: ChosenModel
) -> Iterator[str]:
    role = f"the {chosen.role} checkpoint, " if chosen.role else ""
    when = f"after iteration {chosen.iteration}" if chosen.iteration else "before the first iteration"
    most = spec.algorithm.max_iterations
    yield f"Checkpoint: {role}{when} of {most}" if most else "Checkpoint: the result of SFT"
    if (sft := spec.sft) is not None:
        data = ", ".join(map(_data, [sft.dataset] if sft.dataset else spec.dataset.sets))
        facts = [data, f"learning rate {sft.learning_rate:g}", sft_summary(lines, with_scores=False)]
        yield f"SFT: {', '.join(filter(None, facts))}"
        if not chosen.iteration:
            return
    if spec.algorithm.trains_on_reward:
        baseline = f" (baseline: {spec.algorithm.baseline})" if spec.algorithm.fits_baseline else ""
        yield f"Algorithm: {spec.algorithm.name}{baseline}, with the allocation policy {_name(spec.allocation.policy)}"
    if (teacher := spec.algorithm.teacher) is not None:
        yield f"On-policy distillation from {_teacher(run, teacher)}"
    for field, name in spec.algorithm.own_functions.items():
        yield f"Custom {field}: {_name(name)}"
    yield f"Data: {', '.join(map(_data, spec.dataset.sets))}"
    if spec.algorithm.trains_on_reward:
        yield f"Reward: {', '.join(_code(part.function or part.type) for part in spec.reward.resolved_parts)}"
    if changed := code_change(lines):
        yield f"Earlier iterations trained on other code: {changed}"
    yield f"Learning rate: {spec.learner.learning_rate:g}, {spec.learner.learning_rate_schedule}"
    yield f"KL coefficient: {spec.algorithm.kl_coefficient:g}"
    yield f"Responses: up to {spec.rollout.max_response_tokens:,} tokens, at temperature {spec.rollout.temperature:g}"
    if spec.environment is not None:
        yield f"Episodes: of several turns, with {_environment(spec.environment)}, which this model does not contain"


def _environment(environment: EnvironmentSpec) -> str:
    named = {"agent": environment.agent, "class": environment.class_}
    parts = [f"the {kind} {_code(name)}" for kind, name in named.items() if name]
    if tools := environment.tools:
        parts.append(f"the {'tools' if len(tools) > 1 else 'tool'} {', '.join(map(_code, tools))}")
    return " and ".join(parts)


def _use(spec: JobSpec, program: str, serving: ServeCommand | None) -> list[str]:
    """No program can repeat an episode without the user's code."""
    if spec.environment is None or serving is None:
        return ["## Use", _code_block(program, "python")] if program else []
    client = f"Then run it with {_environment(spec.environment)}, at `http://HOST:8000/v1`."
    if others := [f"`{name}`" for name, role in spec.environment.models.items() if role == "external"]:
        client += f" Give the client for {', '.join(others)} the URL of its own service."
    limit = f"In training, a tool's result was cut after {spec.environment.max_tool_result_tokens:,} tokens."
    return ["## Use", "Serve it with vLLM:", _code_block(serving.text, "sh"), " ".join([client, *serving.notes, limit])]


def _starting_adapter(run: RunDirectory) -> Iterator[str]:
    if (inputs := RunInputs.read(run.path)) is not None and (model := inputs.initial_model).adapter:
        name = _code(model.path if model.is_pinned else Path(model.path).name)
        if JobModel.copied_to(model.path):
            name = f"that is {_model_of_job(model.path, source_job(run, model.path))}"
        yield f"Started from the adapter {name}, whose licence also applies"


def _weights_fact(run: RunDirectory, spec: JobSpec, chosen: ChosenModel, base: Base) -> str:
    """What was trained, and in which format. An adapter that the run started from has kept its own rank."""
    if spec.model.lora is None:
        trained = "all weights of the language model"
    elif adapter := str(chosen.model) if is_adapter(str(chosen.model)) else base.adapter:
        trained = f"a LoRA adapter of rank {read_adapter_config(adapter)['r']}"
    elif (inputs := RunInputs.read(run.path)) is not None and inputs.model.adapter:
        trained = "the LoRA adapter that the run started from, at its own rank"
    else:
        trained = f"a LoRA adapter of rank {spec.model.lora.rank}"
    return f"Trained: {trained}, with dtype {resolved.dtype(spec.model, on_gpu=spec.learner.resources.num_gpus > 0)}"


def _model_of_job(path: str, source: SourceJob | None) -> str:
    """A model that was copied from another job. A mirror does not have the record of that copy."""
    if source is None:
        return _code(as_written(path))
    lineage = f", based on {_code(source.hub_model)}" if source.hub_model else ""
    return f"{source.model} of the job {_code(source.job)} (iteration {source.iteration}{lineage})"


def _teacher(run: RunDirectory, teacher: TeacherSpec) -> str:
    """A hub ID, or the end of a path. That of a checkpoint begins with its run."""
    if (named := teacher.path or teacher.model) is None:
        return "a served model"
    if JobModel.copied_to(named):
        return _model_of_job(named, source_job(run, named))
    end = re.search(r"([^/]+/checkpoints/.+|[^/]*)$", named.rstrip("/"))
    return _code(named if end is None or is_hub_id(named) else end[0])


def _data(data: DataSpec) -> str:
    """A hub ID, or the last part of a path."""
    is_on_hub = re.fullmatch(r"\w[\w-]*/[\w-]+", data.path) and not Path(data.path).exists()
    return _code(data.path if is_on_hub else Path(data.path).name)


def _prompts(spec: JobSpec) -> dict[str, object]:
    fields = {"system_prompt", "prompt_template", "use_chat_template"}
    forms = [data.model_dump(include=fields, exclude_none=True) for data in spec.dataset.sets]
    form = {
        source.name: source_form for source, source_form in zip(spec.dataset.sources, forms, strict=False)
    } or forms[0]
    others: dict[str, object] = {"chatTemplateKwargs": spec.model.chat_template_kwargs, "stop": list(spec.rollout.stop)}
    if spec.has_images:
        others |= {"maxImagePixels": spec.dataset.image_pixels, "processorKwargs": spec.model.processor_kwargs}
    return {**form, **{key: value for key, value in others.items() if value}}


def evaluation(
    run: RunDirectory, spec: JobSpec, lines: Sequence[IterationRecord], chosen: ChosenModel
) -> Iterator[str]:
    """One line for each set and metric on which the chosen model was evaluated."""
    for index, data in enumerate(spec.evaluation.datasets):
        is_superseded = chosen.iteration in superseded(lines, data.name)
        records = _records_until(lines, chosen) if is_superseded else lines
        scores = scores_of(records, data.name)
        how = "greedy" if not data.temperature else f"avg@{data.samples} at temperature {data.temperature:g}"
        is_graded = any(score.is_graded for score in scores.values())
        for metric in METRICS if is_graded else (spec.evaluation.metric,):  # otherwise both are the same figure
            values = values_of(records, data.name, metric)
            if chosen.iteration not in values:
                continue
            score = scores[chosen.iteration]
            parts = [f"{_name(data.name)} ({how}): {score.label(metric)} {score_text(score, metric)}"]
            initial = score_before_sft(records, data.name)
            if 0 in values and initial is not None and initial.value(metric) is not None:
                parts.append(f"{initial.value(metric):.3f} before SFT")
            parts += [f"{values[0]:.3f} {start_label(records)}"] if 0 in values and chosen.iteration else []
            # A choice by one metric favours the other one too.
            is_best = chosen.role in ("best", "best good", "best kept") and index == 0
            if difference := change(run, records, data.name, chosen.iteration, metric=metric, is_best=is_best):
                parts += [f"change {difference.text}", difference.caveat * (metric == spec.evaluation.metric)]
            elif is_best and len(values.keys() - {0}) > 1:
                parts.append("the best of the run's evaluations, and so probably too high")
            yield "; ".join(filter(None, [*parts, *limits_in_run(records, data.name, chosen.iteration)]))
        if chosen.iteration in scores and (changed := scoring_change(records, data.name)):
            yield f"{_name(data.name)}: {changed}"
        if is_superseded:
            yield f"{_name(data.name)}: not comparable with the run's last scores; {scoring_change(lines, data.name)}"


def _code(text: str) -> str:
    """A code span on one line, which nothing in the text can end."""
    ticks, padding = _backticks(text, least=1), " " if "`" in text else ""
    return f"{ticks}{padding}{' '.join(text.split())}{padding}{ticks}"


def _escape_markdown(text: str) -> str:
    """Text in which Markdown finds no markup and no links, because it may quote a response."""
    return re.sub(r"[\\`*_\[\]<>&~$|@]|:(?=//)|(?<=www)\.", r"\\\g<0>", text)


def _name(text: str) -> str:
    """A name as it is, or in a code span if Markdown could read it as markup."""
    return text if re.fullmatch(r"[^\W_]+([-_.: ][^\W_]+)*", text) else _code(text)


def _backticks(text: str, *, least: int) -> str:
    return "`" * max([least, *(len(ticks) + 1 for ticks in re.findall("`+", text))])


def _code_block(text: str, language: str) -> str:
    fence = _backticks(text, least=3)
    return f"{fence}{language}\n{text}{fence}"
