"""Generates the inputs on which releases are compared."""

import csv
import io
import json
import re
from itertools import product
from pathlib import Path

LABELLED = Path(__file__).parents[2] / "unit/trainer/rewards"
QUESTIONS = {
    "Wie viele Nashörner sind es?": "Nashörner",
    "Сколько носорогов?": "носорогов",
    "Vifaru wangapi?": "vifaru",
}
AMBIGUOUS = [
    ("12", r"12 \text{ vifaru}", r"12 \text{ elfu}, which is 12,000, if the question is unknown"),
    ("PV/RT", "VP/RT", "IA/LM for AI/ML"),
    ("55", r"\sum_{k=1}^{10} k", "a copy of the question"),
    (
        r"\begin{pmatrix}1\end{pmatrix}+\begin{pmatrix}2\end{pmatrix}",
        r"\begin{pmatrix}3\end{pmatrix}",
        "a copy of the question",
    ),
    ("y < 5 - x", "x + y < 5", "a copy of the question"),
    (r"\int_0^1 x^2 dx", r"\int_0^1 t^2 dt", "a copy of the question"),
    (r"\frac{1}{3}", r"\int_0^1 x^2 dx", "a copy of the question"),
    (r"\frac{\pi^2}{6}", r"\sum_{n=1}^{\infty} \frac{1}{n^2}", "a copy of the question"),
    (r"\sum_{n=0}^{\infty} \frac{x^n}{n!}", "e^x", "a copy of the question"),
]
"""A reference, a response that can be right, and the wrong response from which it cannot be told apart."""


def signatures():
    firsts = ["completion", "response", "solution_str", "text", "answer"]
    seconds = ["ground_truth", "_answer", "gt", "right", "solution=None", "expected=''"]
    leading = [
        *map(", ".join, product(firsts, seconds)),
        *("completion, answer", "a, b, /", "completion", "completion, strict=False, answer=None"),
        *("completions", "prompts, completions", "completions, solution", "data_source, solution_str, ground_truth"),
        *("prompt, completion", "prompt, completion, answer", "reference, prediction", "y_true, y_pred"),
    ]
    optional = [
        *("", "scale=1.0", "target=200", "target=None", "label='Answer:'", "*, gold=0", "generation=0"),
        *("prompt=None", "prompt='Grade it.'", "question=None", "prompts=None", "extra_info=None", "data_source=None"),
    ]
    for *parts, ground_truth in product(leading, optional, ["", "**kwargs"], ["7", 7]):
        parameters = ", ".join(filter(None, parts))
        names = re.findall(r"(?:^|, )(\w+)", parameters)
        if len(names) == len(set(names)):
            yield {"parameters": parameters, "ground_truth": ground_truth}


def calls():
    schemas = [{"type": each} for each in ("string", "integer", "number", "boolean", "array", "object")]
    schemas += [{"type": "integer", "nullable": True}, {"type": "string", "nullable": True}]
    values = [3, 2.5, True, None, [1], "3", "007", "-2.0", "1e3", "true", "False", "None", "[1, 2]", '{"b": 1}', " a "]
    for schema, value in product(schemas, values):
        text = value if isinstance(value, str) else json.dumps(value)
        turns = {
            "qwen2_5": f"<tool_call>\n{json.dumps({'name': 'f', 'arguments': {'a': value}})}\n</tool_call>",
            "llama3_1": json.dumps({"name": "f", "parameters": {"a": value}}),
            "qwen3_5_think": f"</think>\n\n<tool_call>\n<function=f>\n<parameter=a>\n{text}\n</parameter>\n"
            "</function>\n</tool_call>",
            "glm4moe": f"<think></think>\n<tool_call>f\n<arg_key>a</arg_key>\n<arg_value>{text}</arg_value>\n"
            "</tool_call>",
        }
        for template, turn in turns.items():
            yield {"template": template, "schema": schema, "written": text, "turn": turn}


def rows():
    user = {"role": "user", "content": "What is 3 + 4?"}
    questions = [user["content"], " Größe {x}?\nSay it. ", [user]]
    questions += [[{"role": role, "content": "Be brief."}, user] for role in ("system", "developer")]
    references = ["7", "007", 7, 2.5, 7.0, "3 + 4\n#### 7", "<answer>7</answer>", ["7", "seven"], True]
    tool = {"type": "function", "function": {"name": "add", "parameters": {"type": "object", "properties": {}}}}
    columns = [{}, {"level": 3}, {"tools": [tool]}, {"tools": json.dumps([tool])}, {"tools": "ruler"}]
    for question, answer, further in product(questions, references, columns):
        row = {"prompt": question, "answer": answer} | further
        yield {"file": "rows.jsonl", "text": json.dumps(row) + "\n"}
        if not any(isinstance(cell, list) for cell in row.values()):
            csv.writer(table := io.StringIO()).writerows([row, row.values()])
            yield {"file": "rows.csv", "text": table.getvalue()}


def answers():
    """The labelled responses of the unit tests, and formulas whose label follows from how they are made."""
    for line in (LABELLED / "math_responses.txt").read_text().splitlines():
        if labelled := re.fullmatch(r"\??([-+]) (.*?) => (.*)", line.replace("⏎", "\n"), re.DOTALL):
            yield {"answer": labelled[2], "response": labelled[3], "is_right": labelled[1] == "+"}
    for line in (LABELLED / "math_pairs.txt").read_text().splitlines():
        answer, *rest = [""] if line.startswith("#") else re.split(" (=/?>) ", line)
        for arrow, given in zip(rest[::2], rest[1::2], strict=True):
            yield boxed(answer, given, is_right=arrow == "=>")
    for a, b in product(["x", "G", "R_1", r"\eta ", r"\vec{v}", "P(0)"], ["y", "M", r"\omega ", r"\bar{z}"]):
        yield boxed(f"2 {a} + {b}", rf"{b} + 2 \cdot {a}", is_right=True)
        yield boxed(f"2 {a} + {b}", f"{a} + 2 {b}", is_right=False)
        yield boxed(rf"\frac{{1}}{{2}} {a} {b}^2", rf"\frac{{{a}{b}^2}}{{2}}", is_right=True)
        yield boxed(rf"\frac{{1}}{{2}} {a} {b}^2", rf"\frac{{{b}{a}^2}}{{2}}", is_right=False)
    closed_forms = {"k": "N(N+1)/2", "(2k-1)": "N^2", "2^k": "2^{N+1}-2", r"\frac{1}{k(k+1)}": r"\frac{N}{N+1}"}
    for (term, closed_form), end in product(closed_forms.items(), ["n", "12"]):
        total, value = rf"\sum_{{k=1}}^{{{end}}} {term}", closed_form.replace("N", end)
        yield boxed(total, value, is_right=True)
        yield boxed(total, f"{value} + 1", is_right=False)
        yield boxed(value, f"{total} = {value}", is_right=True)
    for question, noun in QUESTIONS.items():
        yield boxed("12", rf"12 \text{{ {noun}}}", is_right=True) | {"question": question}
        yield boxed("13", rf"12 \text{{ {noun}}}", is_right=False) | {"question": question}
    for answer, given, wrong in AMBIGUOUS:
        yield boxed(answer, given, is_right=True) | {"looks_like": wrong}


def boxed(answer, given, *, is_right):
    return {"answer": answer, "response": rf"So \boxed{{{given}}}.", "is_right": is_right}
