"""Checks that a token means the same to the teacher as to the policy, and that both end a response alike."""

from jinja2 import TemplateError
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec
from gvm_api.spec.teacher import TEACHER
from gvm_tasks.prompts.tokenizer import stop_tokens
from gvm_trainer.extensions.teacher.ends import CONVERSATION, check_ends

OTHER_VOCABULARY = "it scores the policy's own tokens, so choose a teacher with the same tokenizer"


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
    if differing := [
        number
        for number in sorted(policy_vocab | teacher_vocab)
        if policy_vocab.get(number) != teacher_vocab.get(number)
    ]:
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
    warnings = check_ends(spec, student, folders[0], field=field, teacher=name, stops=stops, chat=_chat(teacher))
    if spec.dataset.use_chat_template and _prompt(student, spec) != _prompt(teacher, spec):
        warnings.append(
            SpecProblem(
                field,
                f"{name} has another chat template than the policy, but reads prompts in the policy's format",
                "check its accuracy with that template (gvm eval with model.chatTemplate set)",
            )
        )
    return warnings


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
