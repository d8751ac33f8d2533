"""Checks that the prompts tell the model all that it needs: the question, the instruction, and the possible answers."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence

from gvm_api.errors import SpecWarning
from gvm_api.figures.wording import counted, quoted
from gvm_api.spec.reward import RewardPart
from gvm_trainer.dry_run.task.kind_warnings import CHANCE
from gvm_trainer.dry_run.task.labels import as_label, labels_in, offered_labels
from gvm_trainer.dry_run.task.offered import with_other_labels, without_labels
from gvm_trainer.dry_run.task.sample import Task, TaskRow
from gvm_trainer.prompts.cells import folded
from gvm_trainer.rewards.math.answers import single_letter
from gvm_trainer.rewards.math.grammar import split_choice

_ASKS_FOR_A_LETTER = re.compile(r"(?i)(?<!not its )\bletter\b")
_OFFERED = re.compile(
    r"""(?i)\b(yes)\W{0,2}(?: or |/)\W?(no)\b|\b(true)\W{0,2}(?: or |/)\W?(false)\b"""
    r"""|\b(?:answer|reply|respond) (?:only )?(?:with )?["'](\w+)["'] or ["'](\w+)["']"""
)
_FEWEST_ROWS = 10


def conflict_warnings(task: Task) -> Iterator[str]:
    """A warning if equal prompts often have different answers, so that a part of the question may be missing."""
    rows, repeats = task.problems.rows, task.repeats
    if len(repeats.conflicts) > CHANCE * repeats.num_rows:
        earlier, later = repeats.conflicts[0]
        yield SpecWarning(
            f"{task.problems.field_name}.promptField",
            f"{rows.where(later)} has the prompt of row {earlier} but another answer, as {len(repeats.conflicts):,} of "
            f"{repeats.num_rows:,} rows do, which have {counted(repeats.num_prompts, 'different prompt')}",
            "if a part of the question is in another column, name it here or in promptTemplate",
        )


def instruction_warnings(task: Task) -> Iterator[str]:
    """A warning if the job's system prompt does not reach the model."""
    system = (task.system_prompt or "").strip()
    if without_system := [row for row in task.rows if system and system not in row.messages[0]["content"]]:
        yield SpecWarning(
            "spec.dataset.systemPrompt",
            f"does not reach the model {task.where(without_system)}, because the row has a system message of its own",
            "move the text to promptTemplate, after {prompt}",
        )


def form_warnings(task: Task) -> Iterator[str]:
    """A warning if the rows, or the job's templates, seem to ask for a form of the answer that is not recognised."""
    if request := task.unclear_request:
        yield SpecWarning(
            "spec.reward",
            f"cannot tell which form of the answer the prompts ask for with {quoted(request, 160)}",
            "try such a response with gvm score --job; if it is rejected, set reward.pattern, or give gvm init a "
            "--reward of your own",
        )


def label_warnings(task: Task, compared: Sequence[RewardPart], *, has_environment: bool) -> Iterator[str]:
    """Warnings about prompts that lead a model to write something other than the row's answer.

    Args:
        compared: the built-in rewards that read the answers. The user's own may translate them.
        has_environment: which may give the model what its prompt lacks.
    """
    field, rows = f"{task.problems.field_name}.answerField", [row for row in task.rows if row.final]
    is_compared, reads_letters = bool(compared), all(part.type == "math" for part in compared)
    unless = "" if is_compared else ", unless your reward translates the answers"
    relabel = f"label the choices in promptTemplate as the answers count them{unless}"
    unmatched, fix = with_other_labels(rows), relabel
    if not unmatched:
        comparable = [row for row in rows if is_compared or row.kind.is_comparable]
        others = [row for row in comparable if _offers_other_answers(row, reads_letters=reads_letters)]
        unmatched = others if 2 * len(others) > len(rows) else []
        fix = "write the answers as the model is asked to"
        fix += unless or ", or use a reward of your own (--reward for gvm init)"
    if unmatched:
        reason = f"the answer is not among those that the prompt offers {task.where(unmatched)}"
        yield SpecWarning(field, f"{reason} ({quoted(unmatched[0].final, 60)})", fix)
    elif has_environment:
        return
    elif bare := without_labels(rows):
        reason = f"the answer is a label that the prompt does not offer {task.where(bare)}"
        yield SpecWarning(field, f"{reason} ({quoted(bare[0].final, 60)})", f"show and {relabel}")
    elif is_compared and len(rows) >= _FEWEST_ROWS:
        yield from _recurring_answers(task, rows, field)


def _offers_other_answers(row: TaskRow, *, reads_letters: bool) -> bool:
    """`reads_letters` says whether the reward takes B for the answer "Option B"."""
    answer = folded(row.final).rstrip(".")
    if as_label(row.final) and as_label(row.final) in offered_labels(row.text):
        return False
    if choices := row.choices:
        if (single_letter(row.final) or split_choice(row.final)[0]) in choices:
            return False
        if reads_letters and (labels := labels_in(row.final)) and choices.keys() >= set(labels):
            return False
        is_text = any(answer in folded(text) for text in choices.values())
        is_several = set(re.findall(r"\w", row.final)) <= choices.keys()
        return not is_several and (not is_text or bool(_ASKS_FOR_A_LETTER.search(row.text)))
    offered = [folded(word) for pair in _OFFERED.findall(" ".join(row.problem.texts)) for word in pair if word]
    return bool(offered) and not re.search(rf"(?<!\w){re.escape(answer)}(?!\w)", folded(" ".join(row.problem.texts)))


def _recurring_answers(task: Task, rows: list[TaskRow], field: str) -> Iterator[str]:
    """A single answer for all rows, and codes of classes, which a model cannot guess."""
    labels, column = Counter(row.final for row in rows), task.problems.data.answer_field
    if len(labels) == 1:
        yield SpecWarning(
            field,
            f"all {len(rows)} rows tried have the answer {quoted(rows[0].final, 60)}, so the model can ignore the "
            "question",
            "check the column",
        )
        return
    is_class = folded(column).endswith(("label", "class", "category"))
    codes = [row for row in rows if re.fullmatch(r"[^\W\d]+(?:_\w+)+", row.final) or (is_class and row.final.isdigit())]
    unnamed = [row for row in codes if not re.search(rf"(?<!\w){re.escape(row.final)}(?!\w)", row.text)]
    if 2 * len(labels) <= len(rows) < 2 * len(unnamed):
        yield SpecWarning(
            field,
            f"the answers look like codes for {len(labels)} classes, which the prompt does not name "
            f"{task.where(unnamed)} ({quoted(unnamed[0].final, 60)})",
            "list them with their meanings in promptTemplate, or use a reward of your own (--reward for gvm init)",
        )
