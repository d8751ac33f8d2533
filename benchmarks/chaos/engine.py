"""Samples responses from a policy without layers, which only sees its last token: in microseconds, with numpy alone.

Each row gives the same numbers whatever the other rows are, to the last bit, so that runs can be compared exactly.
"""

import json
from collections.abc import Sequence
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from safetensors.numpy import load_file
from tests.support.lab.sampler_app import Response


class Engine:
    """The policy in a directory with a Llama that has 0 hidden layers: embedding, norm and head."""

    def __init__(self, folder: Path) -> None:
        config = json.loads((folder / "config.json").read_text())
        assert config["num_hidden_layers"] == 0, "only the last token counts"
        self._end, self._epsilon = config["eos_token_id"], config["rms_norm_eps"]
        self.load([folder / "model.safetensors"])

    def load(self, files: Sequence[Path]) -> None:
        """Load the weights in these files."""
        weights = {name: tensor for file in files for name, tensor in load_file(file).items()}
        embedded = weights["model.embed_tokens.weight"]
        scale = np.sqrt((embedded**2).mean(1, keepdims=True) + self._epsilon)
        self._logits = (embedded / scale * weights["model.norm.weight"]) @ weights["lm_head.weight"].T
        self._logprobs = _log_softmax(self._logits)

    def draw(self, prompt: Sequence[int], seed: int, *, max_tokens: int, temperature: float) -> Response:
        """One response; temperature 0 is greedy."""
        last, drawn = prompt[-1], Response([], [], is_finished=False)
        for number in np.random.default_rng(seed).random(max_tokens):
            token = self._next(last, number, temperature)
            drawn.token_ids.append(token)
            drawn.logprobs.append(float(self._logprobs[last, token]))
            if token == self._end:
                return drawn._replace(is_finished=True)
            last = token
        return drawn

    def _next(self, last: int, number: float, temperature: float) -> int:
        if temperature == 0:
            return int(self._logits[last].argmax())
        cumulated = np.exp(_log_softmax(self._logits[last] / temperature)).cumsum()
        return int(np.searchsorted(cumulated, number * cumulated[-1], side="right"))


def _log_softmax(logits: NDArray[np.float32]) -> NDArray[np.float32]:
    shifted = logits - logits.max(-1, keepdims=True)
    return shifted - np.log(np.exp(shifted).sum(-1, keepdims=True))  # type: ignore[no-any-return]
