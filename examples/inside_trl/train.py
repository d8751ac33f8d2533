"""An ordinary GRPO script of TRL, except for the three lines that are marked. It takes the options of GRPOConfig."""

from pathlib import Path
from typing import Any

from datasets import Dataset
from trl import GRPOConfig, TrlParser

from gvm_trl import GVMTrainer  # instead of trl.GRPOTrainer

TASK = Path(__file__).parents[1] / "arithmetic"


def accuracy(completions: list[list[dict[str, str]]], answer: list[str], **_: Any) -> list[float]:
    """1 if the response ends with the correct sum."""
    return [float(chat[0]["content"].endswith(f"#{right}")) for chat, right in zip(completions, answer, strict=True)]


def main() -> None:
    """Train."""
    parser = TrlParser(GRPOConfig)
    parser.set_defaults(per_device_train_batch_size=32, max_completion_length=80, learning_rate=1e-4, max_steps=50)
    (config,) = parser.parse_args_and_config()
    dataset = Dataset.from_json(str(TASK / "train.jsonl"))
    trainer = GVMTrainer(  # instead of GRPOTrainer
        model=str(TASK / "policy"),
        reward_funcs=[accuracy],
        args=config,
        train_dataset=dataset.map(lambda row: {"prompt": [{"role": "user", "content": row["prompt"]}]}),
        accept_by="accuracy",  # the reward that says whether an answer is correct
    )
    trainer.train(resume_from_checkpoint=config.resume_from_checkpoint)


if __name__ == "__main__":
    main()
