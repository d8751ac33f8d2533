"""Turns conversations into tokens and loss masks."""

import itertools
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np
from transformers import PreTrainedTokenizerBase

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import TokenIds, TokenSequence
from gvm_tasks.environments.hosted import ROUTE_COLUMN, EpisodeTools
from gvm_tasks.prompts.rendering import PromptRenderer
from gvm_trainer.sft.columns import WorkedRow
from gvm_trainer.sft.rendering import ConversationRenderer, Exchange, RenderedRow
from gvm_trainer.sft.unlearned import token_mask
from gvm_trainer.sft.unusable import Remark, UnusableError


class Example(NamedTuple):
    """A conversation as the model reads and writes it. Each learned turn includes its end token."""

    row: WorkedRow
    sequences: Sequence[TokenSequence]
    remarks: Sequence[Remark]
    """See `RenderedRow`."""
    responses: Sequence[TokenIds]
    """The tokens of each learned turn, including any that have no loss."""


def parts_of(sequence: TokenSequence) -> Iterator[tuple[TokenIds, bool]]:
    """The stretches of a sequence that are learned and that are not, beginning with the prompt."""
    tokens = np.concatenate([np.array(sequence.prompt_token_ids, np.int32), sequence.response_token_ids])
    changes = np.flatnonzero(np.diff(sequence.is_scored, prepend=False)) + len(sequence.prompt_token_ids)
    return zip(np.split(tokens, changes), itertools.cycle((False, True)))


class ExampleTokenizer:
    """Tokenises the rows of all training sets. `prompts` has a renderer for each, `tools` are `episode_tools`."""

    def __init__(
        self,
        spec: JobSpec,
        tokenizer: PreTrainedTokenizerBase,
        prompts: Sequence[PromptRenderer],
        tools: EpisodeTools | None = None,
    ) -> None:
        if spec.environment is not None:
            prompts = [renderer.as_in_episodes(tokenizer) for renderer in prompts]
        self._tools = tools or {}
        self.renderers = [ConversationRenderer(spec, tokenizer, renderer) for renderer in prompts]
        self.spec, self.tokenizer = spec, tokenizer
        self._special = prompts[0].special

    def tokenise(self, rows: Sequence[WorkedRow]) -> list[Example | UnusableError]:
        """The example of each row, or why there is none. The tokenizer works on all rows at once, on all cores."""
        rows = list(map(self._as_episode, rows)) if self.spec.environment else rows
        rendered = list(map(self._render, rows))
        sequences = [sequence for row in rendered if isinstance(row, RenderedRow) for sequence in row.sequences]
        continuations = iter(self._continuations([pair for sequence in sequences for pair in self._pairs(sequence)]))
        return [
            result if isinstance(result, UnusableError) else self._example(row, result, continuations)
            for row, result in zip(rows, rendered, strict=True)
        ]

    def _as_episode(self, row: WorkedRow) -> WorkedRow:
        """The row with the environment's tools, unless it declares its own and is not a prompt of their episodes."""
        is_prompt = bool(self._tools) and self.spec.sft is not None and self.spec.sft.dataset is None
        row_tools = () if is_prompt or self.spec.dataset.show_tools is False else row.problem.tools
        route = None if None in self._tools else str(row.prompt.row.get(ROUTE_COLUMN))
        return row._replace(problem=row.problem._replace(tools=row_tools or tuple(self._tools.get(route, ()))))

    def _render(self, row: WorkedRow) -> RenderedRow | UnusableError:
        renderer = self.renderers[row.source]
        if not renderer.prompts.is_chat:
            row.problems.require_text([row.before_last_turn])
        try:
            return renderer.render(row)
        except UnusableError as error:
            return error.with_traceback(None)

    def _pairs(self, sequence: Sequence[Exchange]) -> Iterator[tuple[str, str]]:
        """Each text after the first prompt, with the text before it."""
        yield sequence[0].prompt, sequence[0].response
        for before, exchange in itertools.pairwise(sequence):
            yield self.renderers[0].template.spell(before.ending[-1]), exchange.prompt
            yield exchange.prompt, exchange.response

    def _continuations(self, pairs: Sequence[tuple[str, str]]) -> list[list[int]]:
        """The tokens of each text. On its own it might get a leading space, and with its context they might merge."""
        encoded = (
            self._special.token_ids([text for pair in pairs for text in (pair[0], "".join(pair))]) if pairs else []
        )
        continuations = []
        for (_, text), before, whole in zip(pairs, encoded[::2], encoded[1::2], strict=True):
            for context in ("\n", ""):
                if whole[: len(before)] != before:
                    before, whole = self._special.token_ids([context, context + text])
            continuations.append(whole[len(before) :])
        return continuations

    def _example(self, row: WorkedRow, rendered: RenderedRow, continuations: Iterator[list[int]]) -> Example:
        sequences, responses = [], []
        for exchanges in rendered.sequences:
            (prompt,) = self.renderers[row.source].prompts.token_ids([exchanges[0].prompt])
            tokens, mask = list[int](), list[bool]()
            for at, exchange in enumerate(exchanges):
                between = next(continuations) if at else []
                response = next(continuations)
                tokens += [*between, *response, *exchange.ending]
                mask += [False] * len(between) + self._mask(exchange, response) + [True] * len(exchange.ending)
                responses.append(np.array([*response, *exchange.ending], np.int32))
            sequences.append(
                TokenSequence(
                    prompt_token_ids=tuple(prompt),
                    response_token_ids=np.array(tokens, np.int32),
                    loss_mask=None if all(mask) else np.array(mask),
                )
            )
        return Example(row, sequences, rendered.remarks, responses)

    def _mask(self, exchange: Exchange, response: list[int]) -> list[bool]:
        def encode(text: str) -> list[int]:
            return self._continuations([(exchange.prompt, text)])[0]

        def decode(tokens: list[int]) -> str:
            return str(self.tokenizer.decode(tokens, clean_up_tokenization_spaces=False))

        return token_mask(response, exchange.response, exchange.unlearned, encode, decode)
