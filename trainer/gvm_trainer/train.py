"""One rank of the learner, from its environment to its end. Rank 0 runs the loop, and the others follow its calls."""

import asyncio
import gc
import logging
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from datetime import timedelta
from functools import partial

import torch.distributed as dist
from transformers import PreTrainedTokenizerBase

from gvm_api import env
from gvm_api.outages import Outage
from gvm_api.paths import with_value
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.teacher import blaming_the_teacher
from gvm_api.trial import TRIAL
from gvm_host import hub
from gvm_host.model_source import locate
from gvm_host.starting_model import check_start
from gvm_host.user_code import with_code
from gvm_runs.continuation import check_settings
from gvm_runs.directory import RunDirectory
from gvm_runs.pins import RunPins
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_tasks.prompts.rows import with_data_commits
from gvm_tasks.prompts.template_date import with_date
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_tasks.prompts.vocabulary import check_tokens
from gvm_trainer.checkpoints.mirror.bucket import connect
from gvm_trainer.checkpoints.pins import find_pins, with_mirrored_settings
from gvm_trainer.checkpoints.shared_volume import check_shared
from gvm_trainer.engine.collective import open_collective
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.model.model_check import check_model
from gvm_trainer.engine.model.starting_adapter import check_adapter
from gvm_trainer.factory.engine import build_engine, check_auxiliary_models
from gvm_trainer.leader import lead
from gvm_trainer.process import stopping
from gvm_trainer.process.hardware import survey
from gvm_trainer.process.termination import as_invalid_input, print_traceback, termination_message
from gvm_trainer.records import prometheus
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.records.run_writer import job_to_run
from gvm_trainer.records.server_metrics import add_server_metrics
from gvm_trainer.records.startup import load_with_progress, reported_startup
from gvm_trainer.weight_sync.colocation import Room, make_room

logger = logging.getLogger(__name__)

_ALL_STOPPING = timedelta(seconds=60)
"""Time within which all ranks get the request to stop. If only one pod is evicted, the operator stops the others."""


@termination_message()
def main() -> None:
    """Run one rank, and record how it ends."""
    sys.excepthook = print_traceback
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    for client in ("httpx", "httpx2"):  # they would log every request for images, for samples, and to the model hub
        logging.getLogger(client).setLevel(logging.WARNING)
    settings = env.learner_env()
    job = job_to_run(settings.job_file, settings.run_dir)
    if os.environ.get(TRIAL) == "eval":  # needs no teacher, which the file keeps because `rewardWeight` needs one
        job = with_value(job, "spec.algorithm.teacher", None)
    with as_invalid_input():
        check_settings(job, RunDirectory(settings.run_dir))
        job = with_mirrored_settings(job, settings.run_dir, partial(_mirror_outage, job, settings))
        job = with_code(job)
        if job.spec.storage.mirror:  # takes its credentials away before a model's own code runs
            connect(job.spec.storage.mirror)
        pins = find_pins(job.spec, settings.run_dir, partial(_mirror_outage, job, settings))
        _check_starting_models(job.spec, is_new=pins.is_new)
        remarks = check_model(job.spec, folder=locate(job.spec.model).weights)
    gang = Gang(collective_timeout_seconds=job.spec.learner.collective_timeout_seconds)
    for remark in remarks if gang.is_leader else ():
        logger.warning("%s", remark)
    stopping_ranks = dist.new_group(backend="gloo", timeout=_ALL_STOPPING)
    measures = LearnerMetrics(job) if gang.is_leader else None
    stop_serving = _serve_metrics(measures, settings) if measures else None
    if job.spec.learner.replicas > 1:
        check_shared(settings.run_dir, gang.rank, gang.all_gather)
    room = _share_gpus(gang, job.spec, settings) if job.spec.rollout.shares_gpus else Room()
    if job.spec.learner.replicas > 1:
        _log_bandwidth(gang)
    with as_invalid_input():
        tokenizer = load_tokenizer(job.spec.model, pins)
        if pins.tokenizer:  # a checkpoint's has the templates that the job had then
            start = load_tokenizer(job.spec.model)
            tokenizer.chat_template, tokenizer.response_template = start.chat_template, start.response_template
        pins = with_date(pins, job.spec.model, tokenizer)
        training, held_out, pins = _load_prompts(job, tokenizer, settings, pins) if gang.is_leader else (None, {}, pins)
        for warning in check_auxiliary_models(job.spec, tokenizer) if gang.is_leader else ():
            logger.warning("%s", warning)
        gang.wait_for_startup()
        engine = build_engine(job.spec, gang)
        if training is not None:
            num_vocab = engine.policy.model.config.get_text_config().vocab_size
            check_tokens([training, *held_out.values()], tokenizer, num_vocab=num_vocab)
    # Modules, model and prompts stay until the end. Every full collection would stop all threads to look at them.
    gc.collect()
    gc.freeze()
    stopping.listen(partial(dist.barrier, group=stopping_ranks))
    if training is None or measures is None:
        with stopping.deferred():
            gang.follow(engine)
    else:
        with open_collective(gang, engine) as collective, suppress(stopping.StoppedError):
            asyncio.run(lead(job, settings, collective, measures, tokenizer, training, held_out, pins, room=room))
        gang.dismiss()
    if stopping.is_requested():
        stopping.end_process()
    gang.close()
    if stop_serving is not None:
        stop_serving()


@contextmanager
def _mirror_outage(job: GVMTrainingJob, settings: env.LearnerEnv) -> Iterator[Outage]:
    with reported_startup(job, settings) as startup:
        yield startup.mirror_outage(settings.run_dir)


def _check_starting_models(spec: JobSpec, *, is_new: bool) -> None:
    """A run that has begun keeps its model, but may get another teacher."""
    for model in spec.models.values():
        if not (is_teacher := model is not spec.model) and not is_new:
            continue
        with blaming_the_teacher() if is_teacher else nullcontext():
            source = locate(model)
            for warning in check_start(source.adapter or source.weights, is_teacher=is_teacher):
                logger.warning("%s", warning)
            if source.adapter is not None:
                check_adapter(source.adapter)


def _load_prompts(
    job: GVMTrainingJob, tokenizer: PreTrainedTokenizerBase, settings: env.LearnerEnv, pins: RunPins
) -> tuple[PromptSet, dict[str, PromptSet], RunPins]:
    """Load the training and held-out prompts, waiting out any outage of the hub. Also records the data's commits."""

    def load() -> tuple[PromptSet, dict[str, PromptSet], RunPins]:
        with_commits = with_data_commits(pins, job.spec)
        return *load_prompts(job.spec, tokenizer, with_commits), with_commits

    return load_with_progress(job, settings, partial(hub.patiently, load))


def _log_bandwidth(gang: Gang) -> None:
    """Log the bandwidth between nodes, because NCCL falls back from InfiniBand to sockets without a warning."""
    slowest = min(rank.bytes_per_second for rank in survey(gang.device, gang.control))
    if gang.is_leader:
        logger.info("an all-reduce between the learner's nodes reaches %.3g Gbit/s", slowest * 8 / 1e9)


def _share_gpus(gang: Gang, spec: JobSpec, settings: env.LearnerEnv) -> Room:
    """Wait for the servers, which load first, and take the room that they leave on the GPUs."""
    room = gang.all_gather(asyncio.run(make_room(settings.rollout_urls, spec)) if gang.is_leader else Room())[0]
    room.keep_within(gang.device)
    if gang.is_leader:
        how = "take turns on the GPUs" if room.sleeping else f"stay on the GPUs, of which servers hold {room.taken:.0%}"
        logger.info("servers and learner %s", how)
    return room


def _serve_metrics(measures: LearnerMetrics, settings: env.LearnerEnv) -> prometheus.Stop | None:
    add_server_metrics(measures.registry.prometheus, settings.rollout_urls)
    try:
        return prometheus.serve(measures.registry, host=settings.host, port=settings.port)
    except OSError as error:
        logger.warning("/metrics is not available: %s:%d is in use (%s)", settings.host, settings.port, error)
        return None
