"""Checks that a token means the same to the teacher as to the policy, and that both end a response alike.

A teacher that expects another end token than the policy writes penalises the end of every response, and responses grow
without limit. A chat template does not show what a model writes, because base models often have one too.
"""

from collections.abc import Iterator, Sequence, Set

from jinja2 import TemplateError
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec
from gvm_api.spec.teacher import TEACHER
from gvm_tasks.prompts.tokenizer import configured_end_tokens, end_of_response, end_of_turn, stop_tokens

OTHER_VOCABULARY = "it scores the policy's own tokens, so choose a teacher with the same tokenizer"
CONVERSATION = [{"role": "user", "content": "What is 2 + 3?"}, {"role": "assistant", "content": "5"}]
_GROWTH = "the teacher would penalise the end of every response, and responses would grow without limit"


def check_tokens(
    spec: JobSpec, student: PreTrainedTokenizerBase, teacher: PreTrainedTokenizerBase, *, folders: tuple[str, str]
) -> list[SpecProblem]:
    """Compare the policy's tokenizer with the teacher's, and return the warnings.

    `folders` hold the configurations of the policy and of the teacher, or of an adapter's model.

    Raises:
        ValueError: the vocabularies or the end tokens differ.
    """
    assert spec.algorithm.teacher is not None
    field, name = f"{TEACHER}.path", repr(spec.algorithm.teacher.path)
    policy_vocab, teacher_vocab = (
        {number: token for token, number in tokenizer.get_vocab().items()} for tokenizer in (student, teacher)
    )
    if differing := sorted({number for number, _ in policy_vocab.items() ^ teacher_vocab.items()}):
        policy_token, teacher_token = (
            repr(vocab[differing[0]]) if differing[0] in vocab else "missing" for vocab in (policy_vocab, teacher_vocab)
        )
        raise SpecError(
            field,
            f"{name} has another vocabulary than the policy, in {len(differing):,} tokens: token {differing[0]} is "
            f"{teacher_token} for the teacher and {policy_token} for the policy",
            OTHER_VOCABULARY,
        )
    stops = stop_tokens(teacher, folders[1])
    warnings = list(check_ends(spec, student, folders[0], field=field, teacher=name, stops=stops, chat=_chat(teacher)))
    if spec.dataset.use_chat_template and _prompt(student, spec) != _prompt(teacher, spec):
        warnings.append(
            SpecProblem(
                field,
                f"{name} has another chat template than the policy, but reads prompts in the policy's format",
                "check its accuracy with that template (gvm eval with model.chatTemplate set)",
            )
        )
    return warnings


def check_ends(
    spec: JobSpec,
    tokenizer: PreTrainedTokenizerBase,
    folder: str,
    *,
    field: str,
    teacher: str,
    stops: Set[int],
    chat: Sequence[int],
) -> Iterator[SpecProblem]:
    """Check that the policy and a teacher, loaded or on a server, end a response alike, and yield the warnings.

    Args:
        tokenizer: the policy's. The teacher has the same vocabulary.
        folder: the folder with the policy's configuration.
        field: the job's field that names the teacher.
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
    configured_ends = configured_end_tokens(folder, "config.json")
    if turn_end is not None and turn_end != taught and configured_ends and turn_end not in configured_ends:
        yield SpecProblem(
            field,
            f"{teacher} ends a response with {name(turn_end)!r}, which is not an eos_token_id in the policy's "
            f"config.json. If the policy was not trained to write it, {_GROWTH}",
            "renaming the token does not replace fine-tuning",
        )
    if unmatched := stops - policy_stops - {end_of_turn(tokenizer, spec.dataset), *spec.rollout.stop_token_ids}:
        yield SpecProblem(
            field,
            f"{teacher} also stops at {name(min(unmatched))!r}, but the policy's responses go on after it",
            f"add {sorted(unmatched)} to spec.rollout.stopTokenIds",
        )


def _chat(tokenizer: PreTrainedTokenizerBase) -> list[int]:
    try:
        text = str(tokenizer.apply_chat_template(CONVERSATION, tokenize=False)) if tokenizer.chat_template else ""
    except TemplateError:
        return []
    return list(tokenizer(text, add_special_tokens=False).input_ids)


def _prompt(tokenizer: PreTrainedTokenizerBase, spec: JobSpec) -> object:
    if not tokenizer.chat_template:
        return None
    try:
        return tokenizer.apply_chat_template(
            CONVERSATION[:1],
            tokenize=False,
            add_generation_prompt=True,
            **spec.model.chat_template_kwargs,  # type: ignore[arg-type]  # variables of the template
        )
    except TemplateError as error:
        return str(error)
