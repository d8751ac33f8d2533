"""The command: it asks for what is missing, writes the file, and says what it has chosen."""

import itertools
import shlex
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from gvm_api.errors import SpecProblem
from gvm_api.gpu_time.gpus import GPUS
from gvm_api.load import InvalidJobError, parse_job
from gvm_api.spec import GVMTrainingJob
from gvm_checks.plan.machine import DEFAULT_GPU
from gvm_checks.plan.volume import volume_warnings
from gvm_cli.checking import check_job
from gvm_cli.files import replace_file
from gvm_cli.init.batch import check_budget
from gvm_cli.init.machine import choose_machine
from gvm_cli.init.model import read_model
from gvm_cli.init.plan import DEFAULT_DATASET, DataOptions, DataPlan, RewardPlan
from gvm_cli.init.question import with_replies
from gvm_cli.init.recipe import Recipe
from gvm_cli.init.sizing import sized_job
from gvm_cli.terminal import exit_on_problems, printable, warn
from gvm_host.model_folder import is_adapter


@exit_on_problems()
def init(
    context: typer.Context,
    file: Annotated[Path, typer.Argument(help="Path of the new job file.")] = Path("job.yaml"),
    model: Annotated[
        str, typer.Option(prompt="Model (hub ID or folder)", help="A causal language model: a hub ID or a folder.")
    ] = "Qwen/Qwen2.5-Math-1.5B",
    dataset: Annotated[
        str,
        typer.Option(
            prompt="Data set (hub ID, or a .jsonl, .csv or .parquet file)", help="Prompts with correct answers."
        ),
    ] = DEFAULT_DATASET,
    dataset_config: Annotated[
        str, typer.Option(help="Configuration of a data set that has several, such as main for openai/gsm8k.")
    ] = "",
    gpus: Annotated[int, typer.Option(prompt="GPUs (0 to use the CPU)", min=0, help="Number of GPUs.")] = 8,
    gpu: Annotated[
        str, typer.Option(help=f"Their type: {', '.join(GPUS)}. Default: this machine's, or else {DEFAULT_GPU}.")
    ] = "",
    gpu_hours: Annotated[
        float | None,
        typer.Option(help="A budget: fewer iterations, then a smaller batch, until gvm plan is within it."),
    ] = None,
    host_memory: Annotated[
        str, typer.Option(help="Memory of each node, such as 32Gi. Default: this machine's, or else 4 times its GPUs'.")
    ] = "",
    response_tokens: Annotated[
        int | None,
        typer.Option(min=1, help="Mean length of responses, by which GPUs are divided. Default: half of their limit."),
    ] = None,
    max_response_tokens: Annotated[
        int | None,
        typer.Option(
            min=1,
            help="Their limit. Default on GPUs: 3,072, for episodes 8,192, or up to 32,768 for a model that thinks.",
        ),
    ] = None,
    lora: Annotated[bool, typer.Option("--lora", help="Train an adapter even if all weights would fit.")] = False,
    algorithm: Annotated[str, typer.Option(help="grpo (default), or raftpp for GVM-RAFT++.")] = "",
    baseline: Annotated[
        str, typer.Option(help="GRPO's baseline: weighted or group. Default: weighted for short responses.")
    ] = "",
    prompt_field: Annotated[str, typer.Option(help="Column with the question. Default: detected.")] = "",
    answer_field: Annotated[
        str | None, typer.Option(help="Column with the answer, or '' if your reward needs none. Default: detected.")
    ] = None,
    prompt_template: Annotated[
        str,
        typer.Option(
            help=r"The prompt: {prompt} is the question, {NAME} another column, and \n a line break. Default: detected."
        ),
    ] = "",
    answer_parts: Annotated[
        str,
        typer.Option(help="If answers have several parts: alternatives, all (in any order), or ordered."),
    ] = "",
    reward: Annotated[
        str,
        typer.Option(
            help="math, exact, module:function, a service's URL, or environment for what a class or an agent returns. "
            "Default: math or exact, if the answers fit."
        ),
    ] = "",
    tools: Annotated[
        list[str] | None, typer.Option(help="Functions that the model may call, as module:function, with commas.")
    ] = None,
    class_: Annotated[
        str, typer.Option("--class", help="A class whose methods are tools, and that keeps state, as module:Class.")
    ] = "",
    agent: Annotated[
        str, typer.Option(help="A program that runs an episode through the policy's endpoint, as module:name.")
    ] = "",
    force: Annotated[bool, typer.Option("--force", help="Replace an existing file.")] = False,
) -> None:
    """Create a job file for your model, data and GPUs.

    Asks for the settings that are not given as options, and about columns that have
    several readings. Without a terminal, it prints the commands to choose from. On GPUs
    it writes the layout that fits with the fewest GPU hours, as gvm plan estimates them.
    It fails if gvm validate would refuse the job. All other fields have defaults,
    described in the job reference and by kubectl explain gvmjob.spec.

    Example: gvm init --model Qwen/Qwen2.5-Math-1.5B --dataset train.jsonl --gpus 8 --gpu H100

    Example: gvm init --model Qwen/Qwen3-4B --dataset tasks.jsonl --agent task:run --reward environment
    """
    if file.exists() and not force:
        raise ValueError(f"{file} already exists; choose another name, or use --force to replace it")
    # Imported here, so that the command's help does not have to wait for pyarrow.
    from gvm_cli.init.data import plan_data, read_data
    from gvm_cli.init.episodes import named_episodes, reward_option, with_description
    from gvm_cli.init.reward import check_method, check_option, choose_reward
    from gvm_cli.init.tokenizer import can_take_instruction, read_tokenizer, takes_system_prompt, with_token_counts

    if not dataset:
        raise ValueError("--dataset is empty; give a file, a directory or a hub ID")
    check_option(reward, answer_parts)
    episodes = named_episodes(tools or (), class_, agent)
    check_method(algorithm, baseline)
    check_budget(gpu_hours, gpus)
    machine, policy = choose_machine(gpus, gpu, host_memory), read_model(model)
    policy.verdict()  # refuses a model before its data are read
    options = DataOptions(
        prompt_field=prompt_field,
        answer_field=answer_field,
        prompt_template=prompt_template,
        answer_parts=answer_parts,
        reward=reward,
    )
    data, rows = read_data(dataset, dataset_config, options)
    tokenizer = read_tokenizer(policy)
    data = replace(data, episodes=episodes and with_description(episodes, tokenizer))

    def plan_task(given: DataOptions) -> tuple[DataPlan, RewardPlan]:
        given = replace(given, reward=reward_option(data.episodes, given.reward))
        check_option(given.reward, given.answer_parts)
        planned = plan_data(data, rows, given, most_held_out=500 if gpus else 64, reads_images=policy.may_read_images)
        return planned, choose_reward(given.reward, planned, partial(can_take_instruction, tokenizer, planned.task))

    plan, chosen = with_replies(plan_task, options, _typed_command(context))
    if chosen.instruction and not takes_system_prompt(tokenizer, plan.task, chosen.instruction):
        gap = " " if plan.template.endswith("{prompt}") else "\n\n"  # a row may lack the template's last line
        plan = replace(plan, template=plan.template + gap + chosen.instruction)
        chosen = replace(chosen, instruction="")
    recipe = Recipe(
        model=policy,
        data=plan,
        reward=chosen,
        algorithm=algorithm,
        baseline=baseline,
        lora=lora,
        response_tokens=response_tokens,
        max_response_tokens=max_response_tokens,
        gpu_hours=gpu_hours,
    )
    plan = with_token_counts(recipe, tokenizer)
    text, sizes = sized_job(replace(recipe, data=plan), machine)
    job = parse_job(text, source="the new job")
    warnings = _write_if_valid(file, text, job)
    source = "" if plan.lengths else " (not checked)"
    answers = f"answers from {plan.answer!r}" if plan.answer else "no answers"
    typer.echo(f"wrote {file} with questions from column {plan.question!r} and {answers}{source}.")
    typer.echo(printable("\n".join([chosen.note, *plan.notes, *sizes])))
    if is_adapter(model) and job.spec.model.lora is None:
        typer.echo("The adapter in --model is merged, and all weights are trained. Add --lora to train it further.")
    warn([*warnings, *volume_warnings(job.spec)])
    _print_next_steps(file, model, dataset)


def _typed_command(context: typer.Context) -> list[str]:
    """The words of this command, with the settings that were asked for."""
    words = ["gvm", "init"]
    for parameter in context.command.params:
        value, option = context.params.get(parameter.name or ""), parameter.opts[0]
        if value and not option.startswith("--"):
            words.append(str(value))
        elif isinstance(value, list | tuple):
            words += [word for item in value for word in (option, item)]
        elif value is True:
            words.append(option)
        elif value or (value is not None and parameter.name in ("gpus", "answer_field")):
            words += [option, str(value)]
    return words


def _write_if_valid(file: Path, text: str, job: GVMTrainingJob) -> list[SpecProblem]:
    """Returns the job's warnings. One that is refused gets an unused name instead, because its fix may be an edit."""
    try:
        warnings = check_job(job, runs_here=False, is_brief=True)
    except InvalidJobError:
        names = (file.with_stem(f"{file.stem}.refused{number or ''}") for number in itertools.count())
        draft = next(name for name in names if not name.exists())
        replace_file(draft, text)
        typer.echo(printable(f"{file} was not written. The refused job is in {draft}, where you can correct it."))
        raise
    replace_file(file, text)
    return warnings


def _print_next_steps(file: Path, model: str, dataset: str) -> None:
    name = printable(shlex.quote(str(file)))
    typer.echo(f"gvm validate {name} shows a prompt as the model reads it, and the defaults.")
    typer.echo(f"Start with gvm run {name} or kubectl apply -f {name}; before a long run, try gvm doctor {name}.")
    if local := [path for path in (model, dataset) if Path(path).exists()]:
        fix = "set spec.code and run gvm upload (docs/tutorials/cluster.md)"
        typer.echo(printable(f"A cluster's pods cannot read {' and '.join(local)} from this machine; first {fix}"))
