"""Turns a made-up reply into the rollout that a run would have if the policy gave that reply."""

from bisect import bisect_left
from collections.abc import Sequence

import numpy as np

from gvm_api.spec import JobSpec
from gvm_checks.dry_run.tokenizer import Tokenizer
from gvm_tasks.datatypes.frame import Frame
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.rewards import thinking
from gvm_tasks.rewards.stop_texts import from_stop, through_stop


class Writer:
    """Writes responses in place of the job's policy. Without a tokenizer, their tokens are bytes."""

    def __init__(self, spec: JobSpec, tokenizer: Tokenizer | None = None) -> None:
        self.stops: Sequence[str] = spec.rollout.stop
        self._tokenizer = tokenizer
        if tokenizer is not None:
            from gvm_tasks.rewards.response_text import ResponseText  # it needs the learner's packages

            self._text = ResponseText(tokenizer, spec.reward, self.stops)

    def continuation(self, prompt: Prompt, reply: str) -> str:
        """The reply, after the end of any reasoning that the prompt has opened."""
        tag = thinking.opening(prompt.text, prompt.messages).tag
        if not tag or thinking.TAGS[tag] in reply:
            return reply.removeprefix(tag)
        return (" " if "\n" in self.stops else "\n").join(["Hm", thinking.TAGS[tag], reply])

    def reply(self, prompt: Prompt, reply: str, *, stop: str | None = None) -> Rollout:
        """A response that ends at `stop`, by default the job's first stop text, unless it contains one before."""
        stop = next(iter(self.stops), "") if stop is None else stop
        return self.verbatim(prompt, through_stop(self.continuation(prompt, reply) + stop, self.stops))

    def verbatim(self, prompt: Prompt, text: str) -> Rollout:
        """A response with this text. It is read from its tokens, unless they cannot spell it, as in tiny models."""
        tokenizer, stop = self._tokenizer, from_stop(text, self.stops)
        token_ids = list(text.encode()) if tokenizer is None else tokenizer.encode(text, add_special_tokens=False)
        if tokenizer is not None and str(tokenizer.decode(token_ids)).strip() == text.strip():
            end = [] if stop or tokenizer.eos_token_id is None else [tokenizer.eos_token_id]
            return _rollout(prompt, token_ids + end, *self._text.read(prompt, token_ids + end, is_cut_off=not end))
        opening = thinking.opening(prompt.text, prompt.messages)
        return _rollout(prompt, token_ids, opening.by_template + text, Frame(opening.by_row, stop))

    def sampled(self, prompt: Prompt, token_ids: list[int]) -> Rollout:
        """A response with these tokens, up to the one that completes a stop text. The last one is an end token."""
        tokenizer = self._tokenizer
        assert tokenizer is not None

        def has_stopped(length: int) -> bool:
            return bool(from_stop(str(tokenizer.decode(token_ids[:length])), self.stops))

        if self.stops and has_stopped(len(token_ids)):
            token_ids = token_ids[: bisect_left(range(len(token_ids)), True, key=has_stopped)]
        return _rollout(prompt, token_ids, *self._text.read(prompt, token_ids, is_cut_off=False))


def _rollout(prompt: Prompt, token_ids: Sequence[int], text: str, frame: Frame) -> Rollout:
    return Rollout(
        prompt_id=prompt.id,
        token_ids=np.array(token_ids, np.int32),
        logprobs=np.zeros(len(token_ids), np.float32),
        loss_mask=np.ones(len(token_ids), bool),
        text=text,
        frame=frame,
        finish_reason="stop",
        policy_version=0,
    )
