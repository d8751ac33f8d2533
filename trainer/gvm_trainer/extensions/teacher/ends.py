"""The rule for end tokens, for a teacher in the learner and for one on a server.

A teacher that expects another end token than the policy writes penalises the end of every response, and responses grow
without limit. A chat template does not show what a model writes, because base models often have one too.
"""

from collections.abc import Sequence, Set

from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec
from gvm_tasks.prompts.tokenizer import configured_end_tokens, end_of_response, end_of_turn, stop_tokens

CONVERSATION = [{"role": "user", "content": "What is 2 + 3?"}, {"role": "assistant", "content": "5"}]
_GROWTH = "the teacher would penalise the end of every response, and responses would grow without limit"


def check_ends(
    spec: JobSpec,
    tokenizer: PreTrainedTokenizerBase,
    folder: str,
    *,
    field: str,
    teacher: str,
    stops: Set[int],
    chat: Sequence[int],
) -> list[SpecProblem]:
    """Check that policy and teacher end a response alike, and return the warnings.

    Args:
        spec: the job.
        tokenizer: the policy's. The teacher has the same vocabulary.
        folder: the folder with the policy's configuration.
        field: the job's field that names the teacher.
        teacher: the teacher's name.
        stops: the teacher's `stop_tokens`.
        chat: `CONVERSATION` in the teacher's chat template. Empty if it has none.

    Raises:
        ValueError: one model does not stop at the token with which the other ends a response.
    """
    policy_stops, name = stop_tokens(tokenizer, folder), tokenizer.convert_ids_to_tokens
    taught = end_of_response(tokenizer, spec.dataset) if spec.sft else None
    policy_stops |= set() if taught is None else {taught}
    turn_end = next((token for token in reversed(chat[-2:]) if token in stops), None)
    if turn_end is not None and turn_end not in policy_stops:
        raise SpecError(
            field,
            f"{teacher} ends a response with {name(turn_end)!r}, but the policy with {tokenizer.eos_token!r}, so "
            f"{_GROWTH}",
            "start from the instruction-tuned version of the policy, or first fine-tune it on the "
            "teacher's responses with spec.sft, and with the teacher's template in spec.model.chatTemplate",
        )
    if tokenizer.eos_token_id not in (None, *stops) and taught not in stops:
        raise SpecError(
            field,
            f"{teacher} does not end a response with {tokenizer.eos_token!r}, as the policy does, so {_GROWTH}",
            "choose a teacher of the policy's kind (base or instruction-tuned)",
        )
    warnings = []
    configured_ends = configured_end_tokens(folder, "config.json")
    if turn_end is not None and turn_end != taught and configured_ends and turn_end not in configured_ends:
        warnings.append(
            SpecProblem(
                field,
                f"{teacher} ends a response with {name(turn_end)!r}, which is not an eos_token_id in the "
                "policy's config.json. "
                f"If the policy was not trained to write it, {_GROWTH}",
                "renaming the token does not replace fine-tuning",
            )
        )
    if unmatched := stops - policy_stops - {end_of_turn(tokenizer, spec.dataset), *spec.rollout.stop_token_ids}:
        warnings.append(
            SpecProblem(
                field,
                f"{teacher} also stops at {name(min(unmatched))!r}, but the policy's responses go on after it",
                f"add {sorted(unmatched)} to spec.rollout.stopTokenIds",
            )
        )
    return warnings
