"""Times iterations of the study `distillation` beside those of TRL's DistillationTrainer, in turns on this machine.

    OMP_NUM_THREADS=1 python -m benchmarks.versus_trl.distillation --data FOLDER [--iterations 2] [--seeds 400]

Both sides have the same models, adapter, prompts, response length and updates, and the loss of both is the reverse KL
over the whole vocabulary. TRL generates with transformers, before each update. `cpu_seconds` is the processor time of
all of a side's processes, which other work on the machine hardly changes.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from importlib.metadata import version
from itertools import pairwise
from pathlib import Path
from typing import Any

import psutil
from benchmarks.job_files import set_fields
from benchmarks.studies.study import Trial
from benchmarks.studies.tasks import STUDIES

from gvm_api import yaml_format
from gvm_api.load import load_job

_STUDY = _DESIGN = "distillation"
_DEADLINE_SECONDS = 3600


def _train_with_trl(job: Path, run_dir: Path) -> None:
    """Write a line to metrics.jsonl at the start and after each iteration, as our learner does."""
    from benchmarks.versus_trl.trainer import peft_config
    from datasets import Dataset
    from transformers import TrainerCallback
    from trl import DistillationConfig, DistillationTrainer

    from gvm_trainer.prompts.prompt_set import load_prompts
    from gvm_trainer.prompts.tokenizer import load_tokenizer

    spec = load_job(job).spec
    assert spec.teacher_model is not None
    tokenizer, updates = load_tokenizer(spec.model), spec.algorithm.updates_per_iteration

    class Lines(TrainerCallback):
        def on_step_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:  # noqa: ARG002 (as in the base)
            if state.global_step % updates == 0:
                with (run_dir / "metrics.jsonl").open("a") as file:
                    print("{}", file=file)

        on_train_begin = on_step_end

    settings = DistillationConfig(
        output_dir=str(run_dir),
        use_cpu=True,
        bf16=False,
        model_init_kwargs={"dtype": "float32", "revision": spec.model.revision},
        teacher_model_init_kwargs={"dtype": "float32", "revision": spec.teacher_model.revision},
        max_steps=spec.algorithm.max_iterations * updates,
        per_device_train_batch_size=spec.algorithm.prompts_per_iteration // updates,
        max_completion_length=spec.rollout.max_response_tokens,
        learning_rate=spec.learner.learning_rate,
        lr_scheduler_type="constant",
        gradient_checkpointing=False,
        seed=spec.algorithm.seed,
        save_strategy="no",
        report_to="none",
        disable_tqdm=True,
    )
    DistillationTrainer(
        model=spec.model.path,
        teacher_model=spec.teacher_model.path,
        args=settings,
        train_dataset=Dataset.from_list(
            [{"prompt": prompt.text} for prompt in load_prompts(spec, tokenizer)[0].prompts]
        ),
        processing_class=tokenizer,
        peft_config=peft_config(spec.model.lora),
        callbacks=[Lines()],
    ).train()


def _instants(command: list[str], run_dir: Path, *, count: int) -> Iterator[tuple[float, float]]:
    """Clock and processor seconds whenever metrics.jsonl gains a line. The command is ended after `count` of them."""
    file, deadline = run_dir / "metrics.jsonl", time.monotonic() + _DEADLINE_SECONDS
    with psutil.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            for number in range(1, count + 1):
                while not file.exists() or file.read_text().count("\n") < number:
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise ChildProcessError(f"{' '.join(command)} did not finish iteration {number - 1}")
                    time.sleep(0.1)
                seconds = 0.0
                for member in (process, *process.children(recursive=True)):
                    with suppress(psutil.NoSuchProcess):
                        seconds += sum(member.cpu_times()[:2])
                yield time.monotonic(), seconds
        finally:
            process.terminate()


def _timed(side: str, job: Path, run_dir: Path, *, iterations: int) -> dict[str, list[float]]:
    commands = {
        "gvm": ["gvm_cli.main", "run", "--quiet", "--static", str(job), "--run-dir", str(run_dir)],
        "trl": [__spec__.name, "--train-with-trl", str(job), str(run_dir)],
    }
    instants = list(_instants([sys.executable, "-m", *commands[side]], run_dir, count=1 + iterations))
    spans = list(pairwise(instants))
    return {
        name: [round(end[at] - start[at], 1) for start, end in spans]
        for at, name in enumerate(("seconds", "cpu_seconds"))
    }


def main() -> None:
    study = STUDIES[_STUDY]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--data", type=Path, help="folder of the word problems")
    parser.add_argument("--iterations", type=int, default=2)
    parser.add_argument("--seeds", type=int, nargs="+", default=study.seeds[:1])
    parser.add_argument("--train-with-trl", type=Path, nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.train_with_trl:
        _train_with_trl(*options.train_with_trl)
        return
    if options.data is None:
        parser.error("give --data the folder of the word problems, see benchmarks/results/studies.md")
    for seed in options.seeds:
        # One more iteration than is timed, because the last one also writes a checkpoint.
        manifest = study.manifest(Trial(_DESIGN, study.first_rate, "eval", seed, options.iterations + 1), Path())
        data = {"dataset.path": str(options.data / "train.jsonl"), "evaluation.datasets": []}
        set_fields(manifest["spec"], data | {"storage.checkpointEveryIterations": options.iterations + 1})
        with tempfile.TemporaryDirectory() as folder:
            (job := Path(folder, "job.yaml")).write_text(yaml_format.dump(manifest))
            sides = {
                side: _timed(side, job, Path(folder, side), iterations=options.iterations) for side in ("gvm", "trl")
            }
        print(json.dumps({"seed": seed, "trl_version": version("trl"), **sides}), flush=True)


if __name__ == "__main__":
    main()
