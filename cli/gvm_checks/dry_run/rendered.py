"""Shows a prompt as the model reads it, and finds what was lost on the way."""

import re
import textwrap
from collections.abc import Iterator, Sequence

from gvm_api.errors import SpecProblem
from gvm_checks.dry_run.findings import Note
from gvm_checks.dry_run.tokenizer import Tokenizer
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import TokenIds
from gvm_tasks.images.placement import ModelInput, placed_in
from gvm_tasks.prompts.cells import IMAGE_MARK, Message
from gvm_tasks.prompts.problems import Problem, Problems

_LONGEST_SHOWN, _SHORTEST_PART = 3000, 200
_MOST_SEQUENCES = 3


def shown_prompt(where: str, token_ids: ModelInput, tokenizer: Tokenizer) -> Note:
    """A prompt as its tokens spell it, which also shows what the tokenizer has lost."""
    text = str(tokenizer.decode(list(token_ids), skip_special_tokens=False, clean_up_tokenization_spaces=False))
    if placed := placed_in(token_ids):
        placeholder = str(tokenizer.decode([tuple(token_ids)[placed[0].start]]))
        text = re.sub(
            f"({re.escape(placeholder)})+", lambda run: f"[{run[0].count(placeholder)} × {placeholder}]", text
        )
    return Note("shown", f"{where}, as the model reads it ({len(token_ids)} tokens):\n{_quoted(text)}")


def shown_example(where: str, sequences: Sequence[Sequence[tuple[TokenIds, bool]]], tokenizer: Tokenizer) -> Note:
    """An example of `sft`. Each of its sequences consists of parts, which are learned or not."""
    lengths = [(len(tokens), is_learned) for parts in sequences for tokens, is_learned in parts]
    num_tokens, num_learned = sum(n for n, _ in lengths), sum(n for n, is_learned in lengths if is_learned)
    lines = [f"{where}, as the model reads it ({num_tokens} tokens, of which the {num_learned} in ⟦ ⟧ are learned):"]
    for number, parts in enumerate(sequences[:_MOST_SEQUENCES], start=1):
        if len(sequences) > 1:
            lines.append(f"  sequence {number} of {len(sequences)}, as the chat template rewrites earlier turns:")
        shown, before, token_ids = "", "", list[int]()
        for tokens, is_learned in parts:
            token_ids += tokens.tolist()  # a part on its own may lose its leading space
            text = str(tokenizer.decode(token_ids, skip_special_tokens=False, clean_up_tokenization_spaces=False))
            part = _shortened(text[len(before) :], max(_LONGEST_SHOWN // len(parts), _SHORTEST_PART))
            shown, before = shown + (f"⟦{part}⟧" if is_learned else part), text
        lines.append(_indented(shown))
    return Note("shown", "\n".join(lines))


def shown_messages(where: str, messages: Sequence[Message]) -> Note:
    """A prompt for which there is no tokenizer."""
    text = "\n".join(f"{message['role']}: {message['content']}" for message in messages).replace(IMAGE_MARK, "[image]")
    return Note("shown", f"{where}, as the model reads it, apart from the chat template:\n{_quoted(text)}")


def _quoted(text: str) -> str:
    return _indented(_shortened(text, _LONGEST_SHOWN))


def _shortened(text: str, length: int) -> str:
    half = length // 2
    return f"{text[:half]}[… {len(text) - 2 * half} characters …]{text[-half:]}" if len(text) > length else text


def _indented(text: str) -> str:
    return textwrap.indent(text.removesuffix("\n"), "  | ", lambda _: True)


def lost_text(
    problems: Problems, pairs: Sequence[tuple[Problem, Prompt]], tokenizer: Tokenizer
) -> Iterator[SpecProblem]:
    """Columns that the chat template cuts or changes, and characters that the tokenizer does not know."""
    field = f"{problems.field_name}.path"
    for problem, prompt in pairs:
        where, text = problems.rows.where(problem.number), "".join(prompt.text.split())
        cells = dict(zip((placeholder.column for placeholder in problems.placeholders), problem.values, strict=True))
        if isinstance(problem.question, str) and "{prompt}" in problems.template:
            cells[problems.data.prompt_field] = problem.question
        for column, value in cells.items():
            if not all("".join(part.split()) in text for part in value.split(IMAGE_MARK)):
                reason = f"{where}: the chat template cuts or changes the column {column!r}"
                yield SpecProblem(field, reason, "check spec.model.chatTemplate")
        unknown, spelt = tokenizer.unk_token_id, str(tokenizer.unk_token)
        is_frame = unknown in (tokenizer.bos_token_id, tokenizer.eos_token_id)
        if unknown in prompt.token_ids and spelt not in prompt.text and not is_frame:
            reason = f"{where}: the tokenizer does not know some characters, so the model reads {spelt}"
            yield SpecProblem(field, reason)
