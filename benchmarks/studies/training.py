"""One trial: the product's loop, and the record of its evaluations. It changes the process, so each needs a new one."""

import gc
import shutil
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import torch
from benchmarks.pretrained.task import end_tokens
from benchmarks.studies import ideas
from benchmarks.studies.frozen_linear import multiply_faster
from benchmarks.studies.records import Point, Record, Tokens
from benchmarks.studies.samplers.lockstep_sampler import LockstepSampler
from benchmarks.studies.samplers.tree_sampler import TreeSampler
from benchmarks.studies.study import Study, Trial
from tests.support.job_files import Settings
from tests.support.lab import run as lab
from tests.support.lab.sampler import Sampler
from transformers import AutoTokenizer

from gvm_api import yaml_format
from gvm_api.cost import Prices
from gvm_api.iteration import EvaluationScore, IterationRecord, Work
from gvm_api.load import load_job
from gvm_api.spec import EvaluationDataset, JobSpec
from gvm_host.model_source import locate
from gvm_runs.figures.spending import cost_of
from gvm_tasks.datatypes.samples import Group
from gvm_trainer import leader
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.run_state import RunState
from gvm_trainer.steps import evaluation


def run_trial(study: Study, trial: Trial, folder: Path, start: Point | None = None) -> Record:
    """Train, from the checkpoint of a shorter trial if there still is one. `start` replaces the first evaluation."""
    fingerprint, usual = study.fingerprint(trial.design), study.iterations(trial.design)
    run_dir = folder / "runs" / study.name / "-".join(map(str, (*trial[:-1], fingerprint)))
    if trial.iterations == usual and run_dir.exists():
        shutil.rmtree(run_dir)
    for idea in study.designs[trial.design].ideas:
        getattr(ideas, idea)()
    if study.budget:
        _end_at_cost(study.budget)
    scores: dict[str, EvaluationScore] = {}
    is_complete = study.designs[trial.design].num_seeds is None
    if study.final and is_complete and (trial.split, trial.iterations) == ("eval", usual):
        _evaluate_at_the_end(study.final, scores)
    manifest = study.manifest(trial, folder)
    if start:
        manifest["spec"]["evaluation"]["beforeTraining"] = False
    train(manifest, run_dir, replace(study, products=study.products_of(trial.design)))
    lines = list(map(IterationRecord.model_validate_json, (run_dir / "metrics.jsonl").read_text().splitlines()))
    if study.target is None or trial.split == "tune" or not is_complete:
        shutil.rmtree(run_dir)
    final: dict[str, float | None] = {}
    for position, (name, score) in enumerate((lines[-1].scores | scores).items()):
        final |= {f"pass@{k}": rate for k, rate in (score.pass_at or {}).items()}
        final |= {name: score.accuracy} if position and not score.pass_at else {}
    final["entropy"] = lines[-1].entropy
    if any(line.staleness for line in lines):  # in updates, once the lead has built up
        final["age"] = float(np.mean([line.token_age_mean for line in lines[len(lines) // 2 :] if line.token_age_mean]))
    if "pass" in scores:
        final["held-out entropy"] = (scores["pass"].model_extra or {})["entropy"]
    curve = [_point(line) for line in lines if line.scores]
    tokens = [_tokens(line.work_total or Work()) for line in lines if line.scores]
    if start and curve[0][0]:
        curve, tokens = [start, *curve], [(0, 0, 0), *tokens]
    return Record(
        trial=trial,
        curve=curve,
        tokens=tokens,
        final={name: round(value, 4) for name, value in final.items() if value is not None},
        cpu_seconds=round(time.process_time(), 1),
        accounting=lines[-1].accounting,
        fingerprint=fingerprint,
    )


def train(manifest: Mapping[str, Any], run_dir: Path, study: Study) -> None:
    """Run or resume a job, see `Study.sampler`. The lab uses one core."""
    torch.set_num_threads(1)
    gc.freeze()  # or collections would keep visiting the objects of all imported libraries
    gc.set_threshold(50_000)
    run_dir.mkdir(parents=True, exist_ok=True)
    (job := Path(f"{run_dir}.yaml")).write_text(yaml_format.dump(dict(manifest)))
    if study.sampler == "lab":
        lab.run(job, run_dir)
    else:
        spec = load_job(job).spec
        gang, sampler = lab.one_rank(spec), _faster_sampler(spec, study)
        engine = build_engine(spec, gang)  # its checks expect a model in float32 to be that precise
        if study.sampler == "tree":
            multiply_faster(getattr(torch, study.products))
        lab.run_around(gang, engine, sampler, job, run_dir)
        gang.close()


def _faster_sampler(spec: JobSpec, study: Study) -> Sampler:
    tokenizer = AutoTokenizer.from_pretrained(spec.model.path)
    if study.sampler == "lockstep":
        return LockstepSampler(spec.model.path, end=int(tokenizer.eos_token_id))

    def draft(prefix: Sequence[int]) -> list[int]:
        text = study.draft(str(tokenizer.decode(list(prefix)))) if study.draft else ""
        return list(tokenizer.encode(text, add_special_tokens=False))

    return TreeSampler(locate(spec.model).weights, end_tokens(tokenizer, spec.rollout.stop), draft)


def _end_at_cost(budget: int) -> None:
    """Make the run end and evaluate once it has cost this much."""
    continues, run = TrainingLoop._continues, TrainingLoop.run

    def continues_within_budget(loop: TrainingLoop, state: RunState) -> bool:
        costs = [line.cost_total.total for line in loop.reporter.relevant if line.cost_total]
        return continues(loop, state) and max(costs, default=0) < budget

    async def run_and_evaluate(loop: TrainingLoop) -> None:
        await run(loop)
        last = loop.reporter.relevant[-1]
        loop.reporter.add_scores(last.model_copy(update={"eval": await loop.evaluator.run(last.iteration)}))

    ideas.patch(TrainingLoop, "_continues", continues_within_budget)
    ideas.patch(TrainingLoop, "run", run_and_evaluate)


def _point(line: IterationRecord) -> Point:
    accuracy, cost = next(iter(line.scores.values())).accuracy, line.cost_total.total if line.cost_total else 0
    assert accuracy is not None, "a study's job has a reward"
    return line.iteration, line.samples_total or 0, round(cost), round(accuracy, 4)


def _tokens(work: Work) -> Tokens:
    """The cost is linear in the two prices, so its slopes are the tokens that have them."""
    prices = Prices(prefilled=1.0, trained=0.0), Prices(prefilled=0.0, trained=1.0)
    prefilled, trained = (round(cost_of(work, price).total) - work.generated for price in prices)
    return work.generated, prefilled, trained


def _evaluate_at_the_end(changes: Mapping[str, Settings], scores: dict[str, EvaluationScore]) -> None:
    """Make the run fill `scores`. As sets of the job, these would be paid for at every evaluation."""
    score = evaluation.score

    def with_entropy(groups: Sequence[Group], **options: Any) -> EvaluationScore:
        """The entropy in training only covers the responses that a design trains on."""
        logprobs = np.concatenate([rollout.logprobs for group in groups for rollout in group.rollouts])
        return score(groups, **options).model_copy(update={"entropy": -float(logprobs.mean())})

    async def train_and_evaluate(loop: TrainingLoop) -> None:
        await loop.run()
        ideas.patch(evaluation, "score", with_entropy)
        spec, first = loop.spec, loop.spec.evaluation.datasets[0]
        fields = first.model_dump(by_alias=True, exclude_unset=True)
        sets = [EvaluationDataset.model_validate(fields | changes[name] | {"name": name}) for name in changes]
        whole = loop.evaluator.held_out[first.name]
        evaluator = replace(
            loop.evaluator,
            spec=spec.model_copy(update={"evaluation": spec.evaluation.model_copy(update={"datasets": sets})}),
            held_out={each.name: replace(whole, prompts=list(whole.prompts)[: each.limit]) for each in sets},
        )
        scores.update(await evaluator.run(spec.algorithm.max_iterations))

    ideas.patch(leader, "train_or_try", train_and_evaluate)
