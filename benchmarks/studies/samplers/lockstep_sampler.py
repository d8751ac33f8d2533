"""A faster sampler for tiny models. All rows advance by one position per pass, and equal prefixes are computed once.

Prompts are read in the same passes, so nothing is padded. That only pays if they are short.
"""

from collections.abc import Iterator, Sequence

import numpy as np
from benchmarks.studies.samplers.tiny_decoder import TinyDecoder
from tests.support.lab.sampler import Row, Sampler
from tests.support.lab.sampler_app import Response


class LockstepSampler(Sampler):
    """Draws what `Sampler` draws, from a Qwen2 model with full attention."""

    def draw(self, rows: Sequence[Row], *, max_tokens: int, temperature: float) -> list[Response]:
        """See `Sampler.draw`."""
        starts = np.array([len(row.prompt) for row in rows])
        ends = starts + max_tokens
        tokens = _padded([row.prompt for row in rows], int(ends.max()))
        numbers = np.stack([np.random.default_rng(row.seed).random(max_tokens) for row in rows])
        logprobs = np.zeros(tokens.shape, np.float32)
        for position, answering, logits in self._passes(tokens, starts, ends):
            distributions = _log_softmax(logits / (temperature or 1.0))
            if temperature:
                cumulated = np.exp(distributions[:, :-1]).cumsum(1)
                new = (cumulated <= numbers[answering, position - starts[answering], None]).sum(1)
            else:
                new = logits.argmax(1)
            tokens[answering, position] = new
            logprobs[answering, position] = distributions[np.arange(len(new)), new]
            ends[answering[new == self.end]] = position + 1
        return [
            Response(
                tokens[at, start:end].tolist(),
                logprobs[at, start:end].tolist(),
                is_finished=bool(tokens[at, end - 1] == self.end),
            )
            for at, (start, end) in enumerate(zip(starts, ends, strict=True))
        ]

    def _passes(
        self, tokens: np.ndarray, starts: np.ndarray, ends: np.ndarray
    ) -> Iterator[tuple[int, np.ndarray, np.ndarray]]:
        """Each position, the rows whose responses have a token there, and the logits of those tokens.

        Between passes, the caller may fill in `tokens` at that position, and lower `ends`.
        """
        vocabulary, (num_rows, num_positions) = self.model.config.vocab_size, tokens.shape
        decoder = TinyDecoder(self.model, num_rows=num_rows, num_positions=num_positions)
        going, slots, position = np.arange(num_rows), np.zeros(num_rows, np.int64), 1
        while going.size:
            branches, of_row = np.unique(slots * vocabulary + tokens[going, position - 1], return_inverse=True)
            branch_slots, logits = decoder.extend(*np.divmod(branches, vocabulary))
            slots, is_answering = branch_slots[of_row], starts[going] <= position
            yield position, going[is_answering], logits[slots[is_answering]].astype(np.float64)
            position += 1
            goes_on = ends[going] > position
            going, slots = going[goes_on], slots[goes_on]


def _padded(sequences: Sequence[Sequence[int]], length: int) -> np.ndarray:
    return np.array([[*sequence, *[0] * (length - len(sequence))] for sequence in sequences])


def _log_softmax(logits: np.ndarray) -> np.ndarray:
    shifted = logits - logits.max(1, keepdims=True)
    logprobs: np.ndarray = shifted - np.log(np.exp(shifted).sum(1, keepdims=True))
    return logprobs
