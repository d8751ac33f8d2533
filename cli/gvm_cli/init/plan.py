"""What `gvm init` has found out about a data set, or assumes about one that is not on this machine."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from gvm_api.spec.reward import Difference

if TYPE_CHECKING:  # they load pyarrow, for which the command's help should not wait
    from gvm_checks.dry_run.task.sample import Task
    from gvm_tasks.prompts.problems import Problem

DEFAULT_DATASET = "open-r1/Big-Math-RL-Verified-Processed"

QUESTIONS = ("prompt", "problem", "question", "instruction", "input", "query", "messages")
ONLY_ANSWERS = ("answer", "final_answer", "expected_answer", "ground_truth", "answerkey", "answers", "correct_answer")
"""The other names for answers are also used for a row's difficulty, its topic, or a verdict on it."""
ANSWERS = (*ONLY_ANSWERS, "target", "label", "correct", "solution", "output")
"""Usual names of the columns, in lower case. The first that has values is taken."""
IDS = {"id", "idx", "index", "uid", "uuid", "qid", "url", "unnamed"}
CATEGORIES = {"source", "dataset", "split", "license", "title", "author", "level", "difficulty", "grade", "type"}
CATEGORIES |= {"subject", "category", "topic", "domain", "subfield", "ability"}
"""The last word in the name of metadata."""
ANSWER_PARTS = {
    "alternatives": "any one part is correct",
    "all": "a response needs all parts, in any order",
    "ordered": "a response needs all parts, in their order",
}


@dataclass(frozen=True, kw_only=True, slots=True)
class DataOptions:
    """The options that say how to read and judge the rows. Those that are not given are empty."""

    prompt_field: str = ""
    answer_field: str | None = None
    """The column with the answers. None if it was not given, and empty if the data has no answers."""
    prompt_template: str = ""
    answer_parts: str = ""
    reward: str = ""

    @property
    def is_compared(self) -> bool:
        """Whether the reward is a built-in one, which compares responses with the answers."""
        return self.reward in ("", "math", "exact")


@dataclass(frozen=True, kw_only=True, slots=True)
class EpisodePlan:
    """The user's code that leads through a job's episodes."""

    tools: Sequence[str] = ()
    class_: str = ""
    agent: str = ""
    has_reward: bool = False
    """Whether the class has `get_reward`."""
    opening_tokens: int = 0
    """What the descriptions of tools, or an agent's instructions, add to a row's prompt."""


@dataclass(frozen=True, kw_only=True, slots=True)
class DataPlan:
    """How a job uses its data set."""

    path: str
    config: str = ""
    question: str = ""
    answer: str = ""
    parts: str = ""
    """One of ANSWER_PARTS. Empty if the answers have none."""
    rates: str = ""
    images: str = ""
    """The columns with known acceptance rates and with images, if there are any."""
    images_per_prompt: int = 0
    has_tools: bool = False
    episodes: EpisodePlan | None = None
    """None if a response is a single turn."""
    template: str = "{prompt}"
    task: Task | None = None
    """The training rows, before any instruction is added. None if they could not be read."""
    num_held_out: int = 0
    evaluation_split: str = ""
    """The rows to evaluate on, and their split. Without one, they come from the training rows."""
    evaluation_note: str = ""
    lengths: Sequence[int] = ()
    """Characters of the different training prompts that were read, without the templates, in ascending order."""
    sample: Sequence[Problem] = ()
    held_out: Sequence[Problem] = ()
    """A random sample of those prompts, and the prompts of the evaluation."""
    tokens: Sequence[int] = ()
    shortest_held_out: int = 0
    """Tokens of the sample in ascending order, and of the shortest held-out prompt. They need a tokenizer."""
    num_prompts: int = 0
    """Number of training prompts, with repeated rows counted once. Only a lower bound unless `is_counted`."""
    is_counted: bool = False
    notes: Sequence[str] = ()


@dataclass(frozen=True, kw_only=True, slots=True)
class RewardPlan:
    """How a job judges responses."""

    type: str
    function: str = ""
    url: str = ""
    pattern: str = ""
    ignore: Sequence[Difference] = ()
    require_order: bool | None = None
    instruction: str = ""
    """Tells the model how to answer."""
    note: str
    """Tells the user what was chosen, and why."""

    @property
    def is_own(self) -> bool:
        """Whether it is the user's function, service or environment, whose values only real responses show."""
        return self.type in ("python", "http", "environment")
