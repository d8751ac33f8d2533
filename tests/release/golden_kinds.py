"""Archives interrupted runs of other kinds than that of `golden`: `make release-golden`.

Writes tests/golden/releases/kinds/VERSION-KIND.tar.gz, laid out like golden's, but without chart.yaml. The jobs leave
as much as they can to the defaults, so that a later release shows whether it keeps them.
"""

import contextlib
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

import torch
import yaml
from benchmarks.chaos.jobs import write_job
from cluster_in_memory import FakeCluster, FakeOperator, new_job
from golden import RELEASES, VERSION, interrupt_run, pack
from job_lives import start
from transformers import AutoConfig, AutoModelForCausalLM

from gvm_api import yaml_format

_GRPO = {"name": "grpo", "promptsPerIteration": 64}
_AUTO = {"policy": "gvm_auto"}
_TEMPLATE = (
    "{% for message in messages %}<|user|>{{ message.content }}{% endfor %}"
    "{% if add_generation_prompt %}<|assistant|>{% endif %}"
)
KINDS: dict[str, dict[str, Any]] = {
    "defaults": {},
    "group": {"algorithm": _GRPO | {"baseline": "group"}, "allocation": _AUTO},
    "ahead": {"algorithm": _GRPO | {"maxStaleness": 2}, "allocation": _AUTO},
    "chat": {"algorithm": _GRPO, "allocation": _AUTO, "dataset": {"useChatTemplate": True, "systemPrompt": "#"}},
    "lora": {"algorithm": _GRPO, "allocation": _AUTO, "model": {"lora": {"rank": 2}}},
}


def main() -> None:
    """Write the archives of the kinds that are given as arguments, or of all."""
    for kind in sys.argv[1:] or KINDS:
        with tempfile.TemporaryDirectory() as name:
            with contextlib.chdir(name):  # so that the job's paths are relative
                job = _job(kind)
                interrupt_run(job)
                Path("cluster.yaml").write_text(yaml_format.dump(*_in_a_cluster(job["spec"])))
            pack(Path(name), RELEASES / f"kinds/{VERSION}-{kind}.tar.gz")


def _job(kind: str) -> dict[str, Any]:
    draft = write_job(Path(), "gvm_auto", iterations=1000, on_vllm=False)
    job: dict[str, Any] = yaml.safe_load(draft.read_text())
    draft.unlink()
    job["metadata"]["name"] = "golden"
    spec = job["spec"]
    spec |= {"algorithm": {"maxIterations": 1000}, "allocation": {}, "learner": {"env": spec["learner"]["env"]}}
    for section, fields in KINDS[kind].items():
        spec[section] |= fields
    if kind == "defaults":
        del spec["evaluation"], spec["allocation"]
    if kind == "chat":
        settings = Path("policy/tokenizer_config.json")
        settings.write_text(json.dumps(json.loads(settings.read_text()) | {"chat_template": _TEMPLATE}))
    if kind == "lora":  # which needs a layer, and so vLLM
        spec["rollout"] = {"maxResponseTokens": 8, "env": spec["learner"]["env"]}
        torch.manual_seed(0)
        config = AutoConfig.from_pretrained("policy", num_hidden_layers=1, hidden_size=32, head_dim=32)
        AutoModelForCausalLM.from_config(config).save_pretrained("policy")  # type: ignore[no-untyped-call]
    return job


def _in_a_cluster(spec: dict[str, Any]) -> list[dict[str, Any]]:
    """All objects of the running job, as the API server has them. They include its ConfigMap."""
    cluster = FakeCluster()
    start(cluster, FakeOperator(cluster), lambda: new_job(**spec))
    return [cluster.objects[key] for key in sorted(cluster.objects)]


if __name__ == "__main__":
    main()
