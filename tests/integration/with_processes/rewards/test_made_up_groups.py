"""The dry run calls a reward with `scope: group` as a run does."""

import asyncio

import pytest

from gvm_api.spec import JobSpec
from gvm_checks.dry_run.episodes import made_up_attempts
from gvm_checks.dry_run.findings import Request
from gvm_checks.dry_run.prompts import try_prompts
from gvm_checks.dry_run.rewards import try_rewards
from gvm_checks.dry_run.writer import Writer


@pytest.mark.parametrize("size", [2, 8])
def test_groups_have_the_size_of_the_job(size, tmp_path, monkeypatch):
    (tmp_path / "rows.csv").write_text("prompt,answer\n3+4=,7\n")
    (tmp_path / "sliced.py").write_text(
        f"def reward(completions, **_):\n    assert len(completions) == {size}\n"
        "    return [float('7' in text) for text in completions]\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    spec = {
        "model": {"path": "policy"},
        "dataset": {"path": str(tmp_path / "rows.csv")},
        "reward": {"type": "python", "function": "sliced:reward", "scope": "group", "timeoutSeconds": 600},
        "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
        "allocation": {"policy": "uniform", "samplesPerPrompt": size},
    }
    request, findings = (
        Request(spec=JobSpec.model_validate(spec), runs_here=True, has_code=True, calls_services=False),
        [],
    )
    attempts = made_up_attempts(try_prompts(request, None, print), writer := Writer(request.spec))
    asyncio.run(try_rewards(request, writer, attempts, findings.append))
    assert [finding.text for finding in findings if finding.kind in ("warning", "problem")] == []
    assert '"I do not know." reward 0, rejected' in " ".join(findings[-1].text.split())
