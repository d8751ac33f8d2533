"""The model's tokenizer, if it can be had quickly and without running the model's code. Never downloads weights."""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from gvm_api.errors import SpecError
from gvm_api.spec import ModelSpec
from gvm_checks.deadline import call_within
from gvm_checks.dry_run.findings import STEP_SECONDS, Note, Request, Say, not_installed_warning
from gvm_checks.dry_run.weights import models_to_load
from gvm_host.model_folder import base_of, has_tokenizer, is_hub_id
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts.file_checks import is_here
from gvm_tasks.prompts.files.formats import one_line

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

_FILES = ("*config.json", "*token*.json", "tekken.json", "vocab.*", "merges.txt", "*.model", "*.tiktoken")
_TEMPLATES = ("*.jinja", "chat_template.json")
DOWNLOAD_SECONDS = 20.0

type Tokenizer = PreTrainedTokenizerBase
"""Names the class without importing transformers, which takes seconds and may be missing."""


class NoTokenizerError(Exception):
    """A model's tokenizer cannot be downloaded or loaded here. Its `__cause__` says why."""


@contextmanager
def tokenizer_errors() -> Iterator[None]:
    """Raise `NoTokenizerError` instead, because `tokenizers` raises a bare Exception, and the hub many kinds."""
    try:
        yield
    except Exception as error:
        raise NoTokenizerError(one_line(error)[:200]) from error


def find_tokenizer(request: Request, say: Say) -> Tokenizer | None:
    """The tokenizer that the learner will load. None if there is nothing to render, or after saying why."""
    spec, model = request.spec, request.spec.model
    if not all(map(is_here, spec.dataset.sets)) and spec.environment is None and spec.algorithm.teacher is None:
        return None
    say(Note("step", "loading the tokenizer", DOWNLOAD_SECONDS + STEP_SECONDS))
    if model.trust_remote_code:
        say(Note("untried", "the chat template, because the tokenizer may run the model's code"))
        return None
    if not is_hub_id(model.path) and not Path(model.path).is_dir():
        say(Note("untried", "the chat template, because the model is not on this machine"))
        return None
    if not (spec.has_images or spec.environment or spec.algorithm.own_functions or models_to_load(request)):
        # Stops transformers from importing torch, which takes longer than all the rest. Workers are unaffected.
        sys.modules.setdefault("torch", None)  # type: ignore[arg-type]  # None makes an import fail
    try:
        return tokenizer_of(model, request.pins)
    except NoTokenizerError as cause:
        error = cause.__cause__
        may_need_torch = isinstance(error, ImportError | NameError | AttributeError)
        if isinstance(error, ModuleNotFoundError) and error.name != "torch":
            say(not_installed_warning("the chat template was", error.name))
        elif Path(model.path, "tokenizer.json").is_file() and not may_need_torch:
            say(SpecError("spec.model.path", f"its tokenizer cannot be loaded ({cause})", "save it again"))
        else:
            say(Note("untried", f"the chat template, because {model.path!r} gave no tokenizer ({cause})"))
    return None


@tokenizer_errors()
def tokenizer_of(model: ModelSpec, pins: RunPins = NEW_RUN) -> Tokenizer:
    """The tokenizer of a model in a folder or on the hub. Raises `NoTokenizerError`."""
    folder = tokenizer_folder(model.path, model.revision)
    from gvm_tasks.prompts.tokenizer import load_tokenizer  # importing transformers takes seconds

    return load_tokenizer(model.model_copy(update={"path": folder}), pins)


def weights_folder(model: ModelSpec, tokenizer: Tokenizer) -> str:
    """The folder with the configuration of the model or of an adapter's base. It need not have the weights."""
    base = base_of(model.path)
    return base[0] if base and Path(base[0]).is_dir() else str(tokenizer.name_or_path)


def num_embeddings(model: ModelSpec, tokenizer: Tokenizer) -> int | None:
    """The size of the model's vocabulary. None if its configuration is not on this machine."""
    if not (file := Path(weights_folder(model, tokenizer), "config.json")).is_file():
        return None
    config = json.loads(file.read_bytes())
    size: int | None = (config.get("text_config") or config).get("vocab_size")
    return size


def tokenizer_folder(path: str, revision: str | None) -> str:
    """The folder with the tokenizer of a model, or of an adapter's model."""
    folder = _from_hub(path, revision) if is_hub_id(path) else path
    if has_tokenizer(folder):
        return folder
    if (base := base_of(folder)) is None:
        raise FileNotFoundError("it has none")
    return tokenizer_folder(*base)


def _from_hub(repository: str, revision: str | None) -> str:
    """The folder in the hub's cache. There is one attempt to fill it, whereas the learner waits for a busy hub."""
    from huggingface_hub import snapshot_download, try_to_load_from_cache
    from huggingface_hub.utils.tqdm import disable_progress_bars

    cached = try_to_load_from_cache(repository, "tokenizer.json", revision=revision)
    if isinstance(cached, str) and Path(cached).with_name("tokenizer_config.json").is_file():
        return str(Path(cached).parent)
    disable_progress_bars()

    def download() -> str:  # templates first, so that a folder with a tokenizer has them
        snapshot_download(repository, revision=revision, allow_patterns=list(_TEMPLATES))
        return snapshot_download(repository, revision=revision, allow_patterns=list(_FILES))

    try:
        return call_within(DOWNLOAD_SECONDS, download)
    except TimeoutError as error:
        raise TimeoutError(f"the hub took longer than {DOWNLOAD_SECONDS:g} s") from error
