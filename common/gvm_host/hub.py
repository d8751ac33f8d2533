"""Downloads a model from the Hugging Face hub: completely, or with an error.

transformers takes a file that it could not fetch for one that does not exist. A busy hub would then give it a tokenizer
without a chat template, or with another EOS. So everything is loaded from the folder that `download` returns.
"""

import errno
import logging
import time
from collections.abc import Callable, Sequence
from fnmatch import fnmatch
from itertools import product
from pathlib import Path

from gvm_api.outages import Outage, OutageError, as_transient
from gvm_api.outages.errors import with_causes
from gvm_api.outages.policy import FIRST_CONTACT_SECONDS
from gvm_host.hub_cache import cache_for, caches, snapshots
from gvm_host.model_folder import ADAPTER_CONFIG, VERL_ADAPTER, check_model_files, model_error

logger = logging.getLogger(__name__)


HUB = "the Hugging Face hub"
"""The hub's name in messages."""

_SETTINGS = ("*.json", "*.jinja", "*.txt", "*.model", "*.model.v*", "*.tiktoken", "*.py")
_WEIGHTS = ("model*.safetensors", "*.safetensors", "pytorch_model*.bin", "adapter_model.bin")
"""Patterns of weight files. Only the first that matches is used, because many repositories have several formats."""
_REFUSED = (400, 401, 403, 404)
_READ_ONLY = (errno.EROFS, errno.EACCES)


def download(repository: str, revision: str | None, *, with_weights: bool = True, outage: Outage | None = None) -> Path:
    """The folder of a model or adapter in the hub's cache. Its name is the commit.

    If the hub cannot be reached, a model that is complete in the cache is used. Without `outage`, it is waited for a
    minute.

    Raises:
        ValueError: there is no such model or revision, or access is denied.
        OutageError: the hub fails until the deadline.
    """
    outage = outage or Outage(HUB, deadline_seconds=FIRST_CONTACT_SECONDS)

    def attempt() -> Path:
        num_before = _num_cached_files(repository)
        try:
            return _download(repository, revision, with_weights=with_weights)
        except Exception as error:  # the client also raises the errors of its HTTP library and of Xet
            cause = " ".join(f"{type(error).__name__}: {error}".split())[:300]
            if _num_cached_files(repository) > num_before:
                outage.end()  # a download may take longer than the deadline, which counts from its last progress
            if not _is_refusal(error):
                raise ConnectionError(f"downloading {repository} failed with {cause}") from error
            raise model_error(
                f"cannot read a model from {repository!r}{f' at {revision}' if revision else ''}",
                "give a directory that exists where the job runs, or a hub ID such as org/name, and HF_TOKEN if the "
                f"model is private or gated ({cause})",
            ) from error

    return patiently(attempt, outage)


def patiently[T](load: Callable[[], T], outage: Outage) -> T:
    """The result of something that reads from the hub. It is repeated while the hub or the network fails.

    Raises:
        OutageError: they fail until the deadline.
    """
    while True:
        try:
            result = load()
        except OutageError:  # another service has already used up its deadline
            raise
        except Exception as error:  # the hub's clients also raise the errors of their HTTP libraries
            if (transient := as_transient(error)) is None or any(map(_is_refusal, with_causes(error))):
                raise
            time.sleep(outage.failed(" ".join(str(error).split())[:400], transient))
        else:
            outage.worked()
            return result


def _download(repository: str, revision: str | None, *, with_weights: bool) -> Path:
    from huggingface_hub import model_info, snapshot_download

    try:
        info = model_info(repository, revision=revision, timeout=30, files_metadata=True)
    except Exception as error:  # the hub's client raises its own errors, the system's and those of its HTTP library
        if (cached := _cached_folder(repository, revision)) is None:
            raise
        logger.warning("the hub did not describe %s (%s), so the cached copy is used", repository, type(error).__name__)
        return cached
    files = {sibling.rfilename: sibling.size or 0 for sibling in info.siblings or ()}
    if with_weights and f"{VERL_ADAPTER}/{ADAPTER_CONFIG}" in files:
        logger.warning(
            "%s/%s is left out; to start from that adapter, download the repository", repository, VERL_ADAPTER
        )
    settings, weights = _needed_files(list(files))
    cache = cache_for(repository, str(info.sha), sum(files[name] for name in weights))
    # Weights come last, so that a folder that has them is complete.
    for names in (settings, settings + weights) if with_weights else (settings,):
        try:
            folder = Path(snapshot_download(repository, revision=revision, allow_patterns=names, cache_dir=cache))
        except OSError as error:
            if error.errno not in _READ_ONLY or (cached := _cached_folder(repository, revision)) is None:
                raise
            return cached
        if missing := [name for name in names if not (folder / name).is_file()]:
            raise ConnectionError(f"{missing[0]} did not arrive")
    return folder


def _needed_files(files: Sequence[str]) -> tuple[list[str], list[str]]:
    """The small files of a repository, and its weights in one format."""
    candidates = [name for name in files if "/" not in name or name.startswith("additional_chat_templates/")]
    formats = ([name for name in candidates if fnmatch(name, pattern)] for pattern in _WEIGHTS)
    settings = [name for name in candidates if any(fnmatch(name, pattern) for pattern in _SETTINGS)]
    return settings, next(filter(None, formats), [])


def _cached_folder(repository: str, revision: str | None) -> Path | None:
    """The model's folder in the cache, if it is complete."""
    from huggingface_hub import try_to_load_from_cache

    for cache, name in product(caches(), ("config.json", ADAPTER_CONFIG)):
        if isinstance(config_file := try_to_load_from_cache(repository, name, cache, revision), str):
            try:
                check_model_files(str(Path(config_file).parent))
            except ValueError:
                continue
            return Path(config_file).parent
    return None


def _num_cached_files(repository: str) -> int:
    return sum(len(list(snapshots(cache, repository).glob("*/*"))) for cache in caches())


def _is_refusal(error: BaseException) -> bool:
    """Whether asking again would not help."""
    from huggingface_hub.errors import HFValidationError, OfflineModeIsEnabled

    status = getattr(getattr(error, "response", None), "status_code", None)
    return status in _REFUSED or isinstance(error, OfflineModeIsEnabled | HFValidationError)
