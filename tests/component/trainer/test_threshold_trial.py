"""The made-up responses with which a threshold is tried."""

from pathlib import Path
from types import SimpleNamespace

from transformers import AutoTokenizer

from gvm_api.spec import JobSpec
from gvm_checks.dry_run import thresholds
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.datatypes.prompt import Prompt

MODEL = Path(__file__).parents[3] / "examples/arithmetic/policy"


def test_they_fit_into_the_limit_if_the_tokenizer_has_no_letters(monkeypatch):
    spec = JobSpec.model_validate({"model": {"path": str(MODEL)}, "dataset": {"path": "train.jsonl"}})
    writer = Writer(spec, AutoTokenizer.from_pretrained(MODEL))
    trial = thresholds.ThresholdTrial(verifier=None, part=spec.reward.deciding, writer=writer, max_tokens=80)
    monkeypatch.setattr(thresholds, "answer_text", lambda example: example.prompt.answer)
    example = SimpleNamespace(prompt=Prompt(id="1", text="12+30=", token_ids=(1,), answer="42"))
    assert 60 < max(map(len, trial._reasonings(example, len("#42")))) + len(" #42") <= 80
