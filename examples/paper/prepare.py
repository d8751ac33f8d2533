r"""Writes the prompts and the five evaluation sets that the jobs read: train.jsonl, math500.jsonl, …

    python examples/paper/prepare.py                                    into data/paper/, all from the network
    python examples/paper/prepare.py --source AI-MO/NuminaMath-1.5      other prompts
    python examples/paper/prepare.py --evaluation DIR                   the sets from a clone of RLHFlow/GVM (eval/data)

A row is {"id", "problem", "answer"}. Prints how many prompts were dropped, and why.
"""

import argparse
import json
import re
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import httpx
from tenacity import retry, retry_if_exception_type, stop_after_attempt, wait_exponential

from gvm_api.spec import DataSpec
from gvm_tasks.prompts.rows import read_rows
from gvm_tasks.rewards.math.answers import expected_answer

SOURCE = "ScaleML-RLHF/numina_math_15_all"
EVALUATION = "https://raw.githubusercontent.com/RLHFlow/GVM/d640a754d8a4e6122a26503792710a345f16e924/eval/data"
SETS = ("math500", "minerva_math", "olympiad_bench", "aime24", "amc23")

_NO_ANSWERS = {"proof", "notfound", "not found", "none", "n/a", "unknown"}
_LETTER = re.compile(r"(?:\\text(?:bf)?\{)?\(?([A-F])\)?\}?\.?")

Row = Mapping[str, Any]


def evaluation_rows(name: str, rows: Iterable[Row]) -> Iterator[dict[str, str]]:
    """The answer in one of the authors' files: a list with one entry, a number, or a solution with a box."""
    for number, row in enumerate(rows, start=1):
        answer = row["answer"]
        if isinstance(answer, list):
            (answer,) = answer
        yield {"id": f"{name}-{number}", "problem": row["problem"], "answer": expected_answer(str(answer))}


def training_rows(rows: Iterable[Row], held_out: Iterable[str], dropped: Counter[str]) -> Iterator[dict[str, str]]:
    """The prompts with answers that a program can check. `dropped` counts the others by reason."""
    seen: set[str] = set()
    held = {_key(problem) for problem in held_out}
    for number, row in enumerate(rows, start=1):
        problem, answer = str(row.get("problem") or "").strip(), str(row.get("answer") or "").strip()
        key = _key(problem)
        if reason := _why_not(row, problem, answer) or _why_not_again(key, seen, held):
            dropped[reason] += 1
            continue
        seen.add(key)
        yield {"id": str(number), "problem": problem, "answer": answer}


def _why_not(row: Row, problem: str, answer: str) -> str:
    """Why a prompt is dropped. Empty if it is kept.

    Other columns than problem and answer are those of NuminaMath-1.5. Data sets without them are filtered by answers.
    """
    if not problem or answer.lower() in _NO_ANSWERS | {""}:
        return "no problem or no answer"
    if row.get("question_type") == "proof" or _key(problem).startswith(("prove", "show that")):
        return "proof"
    if row.get("question_type") == "MCQ" or _LETTER.fullmatch(answer):
        return "multiple choice"
    if any(row.get(column, "Yes") != "Yes" for column in ("problem_is_valid", "solution_is_valid")):
        return "marked as not valid"
    return ""


def _why_not_again(key: str, seen: set[str], held_out: set[str]) -> str:
    if key in held_out:
        return "in an evaluation set"
    return "twice" if key in seen else ""


def _key(problem: str) -> str:
    return re.sub(r"[\s$]+", " ", problem).strip().casefold()


def _read_evaluation(folder: str, name: str) -> list[Row]:
    if folder.startswith("https://"):
        text = _download(f"{folder}/{name}.jsonl")
    else:
        text = Path(folder, f"{name}.jsonl").read_text(encoding="utf-8")
    # Numbers keep the digits with which they are written.
    return [json.loads(line, parse_int=str, parse_float=str) for line in text.split("\n") if line.strip()]


@retry(
    retry=retry_if_exception_type(httpx.TransportError),
    stop=stop_after_attempt(4),
    wait=wait_exponential(max=30),
    reraise=True,
)
def _download(address: str) -> str:
    return httpx.get(address, timeout=60, follow_redirects=True).raise_for_status().text


def _write(file: Path, rows: Iterable[dict[str, str]]) -> int:
    lines = [json.dumps(row, ensure_ascii=False) + "\n" for row in rows]
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("".join(lines), encoding="utf-8")
    return len(lines)


def main() -> None:
    """Write the six files."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--output-dir", type=Path, default=Path("data/paper"))
    parser.add_argument("--source", default=SOURCE, help=f"hub id, file or folder of the prompts; default {SOURCE}")
    parser.add_argument("--evaluation", default=EVALUATION, help="folder or address of the five sets")
    options = parser.parse_args()
    held_out = []
    for name in SETS:
        try:
            rows = _read_evaluation(options.evaluation, name)
        except (OSError, httpx.HTTPError) as error:
            sys.exit(f"--evaluation: {options.evaluation}/{name}.jsonl cannot be read ({error}); give another")
        held_out += [row["problem"] for row in rows]
        num_rows = _write(options.output_dir / f"{name}.jsonl", evaluation_rows(name, rows))
        print(f"{name}: {num_rows} problems")
    try:
        source = read_rows(DataSpec(path=options.source), field="--source")
    except ValueError as error:
        sys.exit(str(error))
    dropped: Counter[str] = Counter()
    num_rows = _write(options.output_dir / "train.jsonl", training_rows(source.rows, held_out, dropped))
    print(f"train: {num_rows} of {len(source.rows)} prompts of {options.source}")
    for reason, number in dropped.most_common():
        print(f"  dropped: {number} ({reason})")


if __name__ == "__main__":
    main()
