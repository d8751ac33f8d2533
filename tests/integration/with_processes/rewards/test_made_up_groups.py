"""The dry run calls a reward with `scope: group` as a run does, and notices one that lacks that scope."""

import asyncio

import pytest

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec
from gvm_checks.dry_run.episodes import made_up_attempts
from gvm_checks.dry_run.findings import Note, Request
from gvm_checks.dry_run.prompts import try_prompts
from gvm_checks.dry_run.rewards import try_rewards
from gvm_checks.dry_run.writer import Writer

FINALS = """
import re

def finals(texts):
    return [next(iter(re.findall(r"#(\\d+)$", text)), None) for text in texts]

def vote(completions, **_):
    given = list(filter(None, finals(completions)))
    return [float(bool(given) and final == max(given, key=given.count)) for final in finals(completions)]

def shortest(completions, answer, **_):
    right = [text for text, final in zip(completions, finals(completions)) if final == str(answer[0])]
    return [(text in right) + 0.5 * (text == min(right, key=len, default=None)) for text in completions]
"""


@pytest.fixture(autouse=True)
def _importable(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)


def dry_run(folder, size, **reward):
    (folder / "rows.csv").write_text("prompt,answer\n3+4=,7\n")
    spec = {
        "model": {"path": "policy"},
        "dataset": {"path": str(folder / "rows.csv")},
        "reward": {"type": "python", "timeoutSeconds": 600, **reward},
        "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
        "allocation": {"policy": "uniform", "samplesPerPrompt": size},
    }
    request, findings = (
        Request(spec=JobSpec.model_validate(spec), runs_here=True, has_code=True, calls_services=False),
        [],
    )
    attempts = made_up_attempts(try_prompts(request, None, print), writer := Writer(request.spec))
    asyncio.run(try_rewards(request, writer, attempts, findings.append))
    return findings


@pytest.mark.parametrize("function", ["vote", "shortest"])
def test_a_comparison_is_noticed_in_a_form_that_no_prompt_asks_for(function, tmp_path):
    (tmp_path / "finals.py").write_text(FINALS)
    findings = dry_run(tmp_path, 4, function=f"finals:{function}")
    assert ["compares responses" in str(finding) for finding in findings if isinstance(finding, SpecError)] == [True]


@pytest.mark.parametrize("size", [2, 8])
def test_groups_have_the_size_of_the_job(size, tmp_path):
    (tmp_path / "sliced.py").write_text(
        f"def reward(completions, **_):\n    assert len(completions) == {size}\n"
        "    return [float('7' in text) for text in completions]\n"
    )
    findings = dry_run(tmp_path, size, function="sliced:reward", scope="group")
    assert [finding for finding in findings if not isinstance(finding, Note)] == []
    assert '"I do not know." reward 0, rejected' in " ".join(findings[-1].text.split())
