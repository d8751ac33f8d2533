"""A model's responses to problems. The file holds the problems' text, so it is not part of the repository."""

import re
from pathlib import Path

from pydantic import BaseModel

from gvm_tasks.rewards.math.reward import MathReward

MODEL = "ibm-granite/granite-4.0-350m"
GROUP_SIZE = 4
RECORD = Path("build/prediction/record.jsonl")
_INSTRUCTION = r"Reason briefly, then give the final answer in \boxed{}."
_NUMBER = re.compile(r"\d+(?:,\d{3})*(?:\.\d+)?")


class Problem(BaseModel):
    """A row of the data set."""

    id: str
    source: str
    prompt: str
    answer: str

    @property
    def messages(self) -> list[dict[str, str]]:
        """The conversation that the model continues."""
        return [{"role": "user", "content": f"{self.prompt}\n{_INSTRUCTION}"}]


class Sample(BaseModel):
    """A response."""

    text: str
    num_tokens: int
    is_truncated: bool

    def is_correct(self, problem: Problem) -> bool:
        """Whether its declared answer or its last number is right. The model often declares none."""
        reward = MathReward(question=problem.prompt)
        readings = [self.text, *(rf"\boxed{{{number}}}" for number in _NUMBER.findall(self.text)[-1:])]
        return any(reward(reading, problem.answer) == 1 for reading in readings)


class SampledProblem(BaseModel):
    """A line of the record."""

    problem: Problem
    prompt_token_ids: list[int]
    samples: list[Sample]


def read_record(file: Path) -> list[SampledProblem]:
    """The problems that have been sampled so far, in the order of their IDs."""
    lines = file.read_bytes().splitlines() if file.exists() else []
    return sorted(map(SampledProblem.model_validate_json, lines), key=lambda sampled: sampled.problem.id)
