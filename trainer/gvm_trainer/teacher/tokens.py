"""Checks that a token means the same to the teacher as to the policy, and that both end a response alike."""

import json
from collections.abc import Collection
from pathlib import Path

from jinja2 import TemplateError
from transformers import PreTrainedTokenizerBase

from gvm_api.spec import JobSpec
from gvm_api.spec.teacher import TEACHER
from gvm_trainer.prompts.tokenizer import end_of_turn

OTHER_VOCABULARY = "it scores the policy's own tokens, so choose a teacher with the same tokenizer"
OTHER_END = (
    "it would penalise the end of every response, and responses would grow without limit; choose a teacher of the "
    "same kind (base or instruction-tuned), or give both models the same eos_token"
)
_QUESTION = [{"role": "user", "content": "What is 2 + 3?"}]


def check_tokens(
    spec: JobSpec, student: PreTrainedTokenizerBase, teacher: PreTrainedTokenizerBase, *, folders: tuple[str, str]
) -> list[str]:
    """Compare the policy's tokenizer with the teacher's, and return the warnings.

    `folders` have the configurations of the policy and of the teacher, or of an adapter's model.

    Raises:
        ValueError: the vocabularies or the end tokens differ.
    """
    assert spec.algorithm.teacher is not None
    named = f"{TEACHER}.path: {spec.algorithm.teacher.path!r}"
    own, theirs = ({number: token for token, number in each.get_vocab().items()} for each in (student, teacher))
    if differing := [number for number in sorted(own | theirs) if own.get(number) != theirs.get(number)]:
        here, there = (repr(each[differing[0]]) if differing[0] in each else "missing" for each in (own, theirs))
        raise ValueError(
            f"{named} has another vocabulary than the policy, in {len(differing):,} tokens: token {differing[0]} is "
            f"{there} for the teacher and {here} for the policy; {OTHER_VOCABULARY}"
        )
    own_ends, their_ends = _ends(student, folders[0]), _ends(teacher, folders[1])
    stops = own_ends | {end_of_turn(student, spec.dataset), *spec.rollout.stop_token_ids}
    if student.eos_token_id != teacher.eos_token_id or not their_ends <= stops:
        raise ValueError(
            f"{named} ends a response with {_shown(their_ends, teacher)}, but the policy with "
            f"{_shown(own_ends, student)}; {OTHER_END}"
        )
    if spec.dataset.use_chat_template and _prompt(student, spec) != _prompt(teacher, spec):
        return [
            f"{named} has another chat template than the policy, but reads prompts in the policy's format; check its "
            "accuracy with that template (gvm eval with model.chatTemplate set)"
        ]
    return []


def _ends(tokenizer: PreTrainedTokenizerBase, folder: str) -> set[int]:
    """The tokens at which vLLM stops: the tokenizer's, and those of the model's defaults for generation."""
    files = [file for name in ("generation_config.json", "config.json") if (file := Path(folder, name)).is_file()]
    named = json.loads(files[0].read_text(encoding="utf-8-sig")).get("eos_token_id") if files else None
    ends = [tokenizer.eos_token_id, *(named if isinstance(named, list) else [named])]
    return {end for end in ends if end is not None}


def _shown(ends: Collection[int], tokenizer: PreTrainedTokenizerBase) -> str:
    ordered = sorted(ends, key=lambda end: (end != tokenizer.eos_token_id, end))
    first, *others = [repr(token) for token in tokenizer.convert_ids_to_tokens(ordered)] or ["no token"]
    return f"{first} (or {', '.join(others)})" if others else first


def _prompt(tokenizer: PreTrainedTokenizerBase, spec: JobSpec) -> object:
    if not tokenizer.chat_template:
        return None
    try:
        return tokenizer.apply_chat_template(
            _QUESTION,
            tokenize=False,
            add_generation_prompt=True,
            **spec.model.template_variables,  # type: ignore[arg-type]  # variables of the template
        )
    except TemplateError as error:
        return str(error)
