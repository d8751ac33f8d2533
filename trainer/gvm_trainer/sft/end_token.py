"""Finds an end token that an adapter cannot learn to write, because the frozen output layer cannot single it out.

A base model's chat template may end turns with a token that pretraining never used. Its row in the output layer then
equals those of other unused tokens, so all of them get the same probability, whatever the layers before it compute.
"""

import json
from collections.abc import Collection
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gvm_api.errors import SpecProblem
from gvm_api.wording import counted
from gvm_trainer.sft.tokens import ExampleTokenizer

_OUTPUT_LAYERS = ("lm_head.weight", "embed_out.weight", "embed_tokens.weight", "wte.weight", "embeddings.weight")
"""The endings of its name. The last three are input embeddings, which a model without an output layer ties to it."""
_TYPES = {"F32": "<f4", "F16": "<f2", "BF16": "<u2"}
_NEARLY_EQUAL = 0.1
"""The distance between two rows, relative to the end token's median distance from all rows.

The nearest row to that of <|im_end|> is at 0.016 in SmolLM2-135M, and at 0.15 after its instruction tuning."""
_ROWS_AT_ONCE = 2048


def end_token_warnings(examples: ExampleTokenizer, weights: str) -> list[SpecProblem]:
    """A proved warning if the job's adapter cannot learn to end a response. `weights` is the base model's folder."""
    if examples.spec.model.lora is None or (layer := _output_layer(Path(weights))) is None:
        return []
    template = examples.renderers[0].template
    end = template.ending[-1]
    if end >= len(layer) or not (num_alike := _num_alike(layer, end, ignored=template.stop_tokens)):
        return []
    fix = "remove spec.model.lora to train all weights"
    if (eos := examples.tokenizer.eos_token_id) not in (None, end):
        fix += (
            f", or end responses with {template.spell(eos)}: set spec.dataset.useChatTemplate to false, or a "
            "spec.model.chatTemplate that ends turns with it"
        )
    reason = (
        f"examples end with {template.spell(end)}, which the model's output layer cannot tell from "
        f"{counted(num_alike, 'other token')}. An adapter does not change that layer, so responses would not end"
    )
    return [SpecProblem("spec.model.lora", reason, fix, is_proved=True)]


def _num_alike(layer: NDArray[np.generic], token: int, *, ignored: Collection[int]) -> int:
    row = _as_floats(layer[token])
    blocks = (layer[start : start + _ROWS_AT_ONCE] for start in range(0, len(layer), _ROWS_AT_ONCE))
    distances = np.concatenate([np.linalg.norm(_as_floats(block) - row, axis=1) for block in blocks])
    return len(set(np.flatnonzero(distances <= _NEARLY_EQUAL * np.median(distances)).tolist()) - set(ignored))


def _as_floats(values: NDArray[np.generic]) -> NDArray[np.float32]:
    if values.dtype == np.uint16:  # bfloat16 is the upper half of float32
        return (values.astype(np.uint32) << 16).view(np.float32)
    return values.astype(np.float32)


def _output_layer(folder: Path) -> NDArray[np.generic] | None:
    """The matrix, mapped from its file, because safetensors needs torch for bfloat16. None if no file has it."""
    tensors: dict[str, tuple[Path, int, Any]] = {}
    for file in sorted(folder.glob("model*.safetensors")):
        with file.open("rb") as stream:
            length = int.from_bytes(stream.read(8), "little")
            try:
                header = json.loads(stream.read(min(length, file.stat().st_size)))
            except ValueError:  # loading the model reports the damage
                return None
        tensors |= {name: (file, 8 + length, entry) for name, entry in header.items()}
    for ending in _OUTPUT_LAYERS:
        for name, (file, start, entry) in tensors.items():
            if name.endswith(ending) and entry["dtype"] in _TYPES and "position" not in name:
                if start + entry["data_offsets"][1] > file.stat().st_size:
                    return None
                offset = start + entry["data_offsets"][0]
                return np.memmap(file, _TYPES[entry["dtype"]], "r", offset, tuple(entry["shape"]))
    return None
