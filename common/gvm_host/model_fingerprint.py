"""Identifies a model by its content, whatever its path, its files' dates or its division into shards.

Small models are read completely. Of larger ones, evenly spaced blocks of every tensor are read. That finds any
further training, but not a single damaged byte.
"""

import hashlib
import json
import math
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from gvm_api.spec import ModelSpec
from gvm_host.model_source import locate
from gvm_runs.inputs import ModelInput, ModelOrigin

# Runs record fingerprints, so these numbers must never change.
_BLOCK_BYTES, _NUM_BLOCKS = 2**16, 2**13
_MAX_HEADER_BYTES = 100_000_000  # the limit of the safetensors format
_WEIGHTS = ("model*.safetensors", "pytorch_model*.bin", "*.safetensors", "adapter_model.bin")
"""In the order in which transformers and PEFT prefer them."""
_SETTINGS = ("config.json", "tokenizer.json", "tokenizer.model", "tokenizer_config.json", "chat_template.jinja")


class _Tensor(NamedTuple):
    description: str
    file: Path
    start: int
    size: int
    name: str = ""
    """Empty for a file without a safetensors header."""
    num_values: int = 0


def describe_model(model: ModelSpec) -> ModelInput:
    """The record of a model whose weights are on this machine.

    Raises:
        ValueError: it does not exist, or it is an adapter from a run whose base model has changed since.
    """
    source = locate(model, with_weights=False)
    weights = weights_fingerprint(Path(source.weights))
    origin = ModelOrigin.read(Path(source.adapter)) if source.adapter else None
    if origin is not None and origin.base_weights != weights:
        raise ValueError(
            f"the adapter {model.path!r} was trained on other weights than {source.base!r} has now; restore that "
            "model, or export the adapter with gvm export --base-model"
        )
    return ModelInput(
        path=model.path,
        base=source.base,
        is_on_hub=source.base in source.commits,
        is_pinned=model.path in source.commits,
        weights=weights,
        adapter=source.adapter and weights_fingerprint(Path(source.adapter)),
        files=settings_checksums(Path(source.weights)),
        num_parameters=sum(tensor.num_values for tensor in _weights(Path(source.weights))) or None,
    )


def weights_fingerprint(folder: Path) -> str:
    """The fingerprint of a model's or an adapter's weights. It reads about 512 MiB at most."""
    tensors = _weights(folder)
    is_small = sum(tensor.size for tensor in tensors) <= _BLOCK_BYTES * _NUM_BLOCKS
    num_blocks = _NUM_BLOCKS if is_small else max(_NUM_BLOCKS // len(tensors), 1)
    with ThreadPoolExecutor(16) as threads:  # network volumes answer each read slowly
        return hashlib.sha256(b"".join(threads.map(partial(_digest, num_blocks=num_blocks), tensors))).hexdigest()


def settings_checksums(folder: Path) -> dict[str, str]:
    """See `ModelInput.files`. Line endings do not count, because Git may convert them."""
    contents = {name: (folder / name).read_bytes() for name in _SETTINGS if (folder / name).is_file()}
    return {name: hashlib.sha256(content.replace(b"\r\n", b"\n")).hexdigest() for name, content in contents.items()}


def changed_files(before: Mapping[str, str], now: Mapping[str, str]) -> str:
    """The names of the files whose `settings_checksums` differ. Empty if there are none."""
    return ", ".join(name for name in _SETTINGS if before.get(name) != now.get(name))


def tensor_names(file: Path) -> list[str]:
    """The names in a safetensors file. Empty if it is missing, or has no such header."""
    return [tensor.name for tensor in _tensors(file) if tensor.name] if file.is_file() else []


def tensors_differ(folder: Path, *names: str) -> bool:
    """Whether a model has tensors with these names and the same size, but with different samples of their bytes."""
    files = filter(Path.is_file, folder.glob(_WEIGHTS[0]))
    tensors = [tensor for file in files for tensor in _tensors(file) if tensor.name in names]
    if len(tensors) != len(names) or len({tensor.size for tensor in tensors}) > 1:
        return False
    return len({_digest(tensor._replace(description=""), num_blocks=64) for tensor in tensors}) > 1


def _weights(folder: Path) -> list[_Tensor]:
    files = next(filter(None, (list(folder.glob(pattern)) for pattern in _WEIGHTS)), [])
    return sorted(tensor for file in files if not file.name.startswith(".") for tensor in _tensors(file))


def _tensors(file: Path) -> list[_Tensor]:
    """The tensors in a file. A file without a safetensors header counts as one tensor."""
    with file.open("rb") as content:
        length = int.from_bytes(content.read(8), "little")
        text = content.read(length) if length <= _MAX_HEADER_BYTES else b""
    try:
        entries = {name: entry for name, entry in json.loads(text).items() if name != "__metadata__"}
    except ValueError:
        return [_Tensor(file.name, file, 0, file.stat().st_size)]
    tensors = []
    for name, entry in entries.items():
        (start, end), description = entry["data_offsets"], f"{name} {entry['dtype']} {entry['shape']}"
        tensors.append(_Tensor(description, file, 8 + length + start, end - start, name, math.prod(entry["shape"])))
    return tensors


def _digest(tensor: _Tensor, *, num_blocks: int) -> bytes:
    digest = hashlib.sha256(f"{tensor.description} {tensor.size}".encode())
    with tensor.file.open("rb") as content:
        for offset in range(0, tensor.size, max(-(-tensor.size // num_blocks), _BLOCK_BYTES)):
            content.seek(tensor.start + offset)
            digest.update(content.read(min(_BLOCK_BYTES, tensor.size - offset)))
    return digest.digest()
