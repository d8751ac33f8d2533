"""Every rank's part of test_sft_engine.py: the steps of each job in a folder, and then updates with a KL penalty."""

import json
import sys
from pathlib import Path

import numpy as np

from gvm_api.load import load_job
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.engine.gang import Gang
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.sft.examples import choose_examples, example_tokenizer, read_examples

SAMPLE = TrainingSample(
    key=("1", "main", 0),
    prompt_token_ids=(5, 6),
    response_token_ids=np.array([7, 8, 1], np.int32),
    old_logprobs=np.zeros(3, np.float32),
    rollout_logprobs=np.zeros(3, np.float32),
    advantages=np.ones(3),
    weight=1.0,
)


def case(file, gang):
    spec, out = load_job(file).spec, file.with_suffix("")
    tokenizer, engine = load_tokenizer(spec.model), build_engine(spec, gang)
    training, held_out = load_prompts(spec, tokenizer)
    rows = read_examples(spec, training, held_out)
    batches = choose_examples(rows, example_tokenizer(spec, tokenizer, training)).batches()
    engine.save_model(str(out / "initial"))
    steps = [engine.sft_update(batch if gang.is_leader else None, spec.sft.learning_rate) for batch in batches]
    engine.finish_sft()
    engine.save_model(str(out / "tuned"))

    def kl_of(engine):
        return engine.update([SAMPLE] if gang.is_leader else None).means["reference_kl"]

    kl = [kl_of(engine)]
    engine.save_model(str(out / "updated"))
    engine.save_state(str(out)).result()
    kl.append(kl_of(engine))
    resumed = build_engine(spec, gang)
    resumed.load_state(str(out))
    kl.append(kl_of(resumed))
    if gang.is_leader:
        (out / "result.json").write_text(json.dumps({"steps": steps, "kl": kl}))


if __name__ == "__main__":
    ranks = Gang(collective_timeout_seconds=120)
    for job_file in sorted(Path(sys.argv[1]).glob("*.yaml")):
        case(job_file, ranks)
    ranks.close()
