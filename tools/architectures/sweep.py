"""Tries architectures one after the other, each in a fork of this process, which saves the imports."""

import json
import multiprocessing
import os
import resource
import sys
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import psutil
from transformers import CONFIG_MAPPING, MODEL_FOR_CAUSAL_LM_MAPPING
from transformers.models.auto import modeling_auto
from vllm import ModelRegistry

from gvm_cli.run.ports import free_ports
from gvm_trainer.engine.model.language_part import WHOLE
from tools.architectures.trial import try_architecture

_DEADLINE_SECONDS = 300
_MORE_MEMORY = 4 * 2**30


def known_architectures() -> dict[str, str]:
    """vLLM's name of each causal architecture that transformers has too, by model type."""
    in_vllm = {name.lower(): name for name in ModelRegistry.get_supported_archs()}  # as in PhiMoE, the case may differ
    loaded_by: Any = MODEL_FOR_CAUSAL_LM_MAPPING  # its hints are those of tokenizers
    classes = {
        kind: name
        for kind, name in modeling_auto.MODEL_FOR_CAUSAL_LM_MAPPING_NAMES.items()
        # Not other names of a type (gpt-sw3), nor types of which the class only loads a part (llama4).
        if name.lower() in in_vllm and loaded_by[CONFIG_MAPPING[kind]].config_class.model_type == kind
    }
    classes |= {kind: modeling_auto.MODEL_FOR_IMAGE_TEXT_TO_TEXT_MAPPING_NAMES.get(kind, "") for kind in WHOLE}
    return {kind: in_vllm[name.lower()] for kind, name in sorted(classes.items()) if name.lower() in in_vllm}


def sweep(folder: Path, again: Iterable[str] = ()) -> dict[str, dict[str, str]]:
    """The table's rows. `folder` gets each one with its log, and those that it has are only tried `again` if named."""
    folder.mkdir(parents=True, exist_ok=True)
    rows, again = {}, set(again)
    for kind, architecture in known_architectures().items():
        result = folder / f"{kind}.json"
        if kind in again or not (again or result.exists()):
            result.unlink(missing_ok=True)
            _try_in_fork(kind, architecture, result)
            print(kind, result.read_text(), flush=True)
        if result.exists():
            rows[kind] = {"architecture": architecture} | json.loads(result.read_text())
    return rows


def _try_in_fork(kind: str, architecture: str, result: Path) -> None:
    with TemporaryDirectory() as model:
        fork = multiprocessing.get_context("fork").Process(target=_try, args=(kind, architecture, Path(model), result))
        fork.start()
        fork.join(_DEADLINE_SECONDS)
        fork.kill()
        fork.join()
    if not result.exists():
        result.write_text(json.dumps({"untried": "the trial crashed or did not end"}))


def _try(kind: str, architecture: str, model: Path, result: Path) -> None:
    with result.with_suffix(".log").open("wb") as log:
        for stream in (sys.stdout, sys.stderr):
            os.dup2(log.fileno(), stream.fileno())
    limit = psutil.Process().memory_info().data + _MORE_MEMORY
    resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
    (port,) = free_ports(1)
    os.environ.update(MASTER_ADDR="127.0.0.1", MASTER_PORT=str(port), RANK="0", LOCAL_RANK="0", WORLD_SIZE="1")
    result.write_text(json.dumps(try_architecture(kind, architecture, model)))
    sys.stdout.flush()
    os._exit(0)  # without waiting for the threads of torch's process groups
