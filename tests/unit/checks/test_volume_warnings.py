"""`gvm validate` says if a job's checkpoints will not fit its volume."""

import json
import re

from job_cases import job_with

from gvm_api.load import validate_job
from gvm_checks.plan.volume import volume_warnings

QWEN_7B = {
    "model_type": "qwen2",
    "hidden_size": 3584,
    "intermediate_size": 18944,
    "num_hidden_layers": 28,
    "num_attention_heads": 28,
    "num_key_value_heads": 4,
    "vocab_size": 152064,
}


def test_the_checkpoint_of_sft_counts_and_the_advised_size_is_enough(tmp_path):
    (tmp_path / "config.json").write_text(json.dumps(QWEN_7B))
    job = {
        "spec/model": {"path": str(tmp_path), "dtype": "bfloat16"},
        "spec/evaluation/datasets": [{"name": "test", "path": "test.jsonl"}],
        "spec/storage": {"size": "560Gi", "keepLast": 2, "keepBest": True},
    }

    def warnings(changes):
        return volume_warnings(validate_job(job_with(job | changes)).spec)

    with_sft = {"spec/sft": {"steps": 1}}
    assert warnings({}) == []
    (warning,) = warnings(with_sft)
    assert "560Gi is too small for 6 checkpoints of 106.6 GB" in str(warning)
    assert warnings(with_sft | {"spec/storage/size": re.search(r"raise it to (\w+)", warning.fix)[1]}) == []
    assert warnings(with_sft | {"spec/storage": {"existingClaim": "mine"}}) == []
