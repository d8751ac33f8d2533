"""Pushes an exported model to a Hugging Face hub."""

from fnmatch import fnmatchcase
from glob import escape
from pathlib import Path

from gvm_api.load import one_line
from gvm_host.model_folder import ADAPTER_CONFIG

_EARLIER_MODEL_FILES = (
    "config.json",
    ADAPTER_CONFIG,
    "model*.safetensors",
    "model*.index.json",
    "adapter_model.*",
    "generation_config.json",
    "chat_template.jinja",
    "gvm_checkpoint.json",
)
"""Left in a repository, these would be loaded instead of the new files."""


class PushError(RuntimeError):
    """The hub has not taken the model."""


def check_push(repository: str) -> None:
    """Check what can be checked before the model is written.

    Raises:
        ValueError: the name is not valid, or there is no token.
    """
    from huggingface_hub import get_token
    from huggingface_hub.utils import validate_repo_id  # type: ignore[attr-defined]  # documented there

    try:
        validate_repo_id(repository)
    except ValueError as error:
        raise ValueError(f"--push: {repository!r} is not the name of a repository; write it as org/name") from error
    if get_token() is None:
        raise ValueError("--push: needs a token with write access; set HF_TOKEN, or run hf auth login")


def push(directory: Path, repository: str, *, endpoint: str | None, is_public: bool, message: str) -> str:
    """Commit a folder to a repository, which is created if necessary. Returns its address.

    Raises:
        PushError: the hub refuses, or cannot be reached.
    """
    from huggingface_hub import HfApi

    api = HfApi(endpoint=endpoint and endpoint.rstrip("/"))
    try:
        created = api.create_repo(repository, private=not is_public, exist_ok=True)
        # The hub's patterns also match across slashes, so it is given the names of the files.
        top_level = [name for name in api.list_repo_files(created.repo_id) if "/" not in name]
        earlier = [name for name in top_level if any(fnmatchcase(name, pattern) for pattern in _EARLIER_MODEL_FILES)]
        api.upload_folder(
            repo_id=created.repo_id,
            folder_path=directory,
            commit_message=message,
            delete_patterns=[escape(name) for name in earlier] or None,
        )
    except Exception as error:  # the client also raises the errors of its HTTP library and of Xet
        raise PushError(
            f"--push: {api.endpoint} has not taken {repository} ({one_line(str(error), 300)}); the model is in "
            f"{directory}, so check the token, and repeat with hf upload {repository} {directory}"
        ) from error
    return f"{api.endpoint}/{created.repo_id}"
