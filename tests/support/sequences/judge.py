"""The reward of the sequences, which fails like a judge without quota for the prompts that a file lists."""

import json
import re
from pathlib import Path

OUTAGE = Path("outage.json")


def correct(prompt: str, completion: str, answer: object) -> float:
    """1 if the response ends with the answer. An empty list of prompts stands for all."""
    if OUTAGE.exists() and prompt in (json.loads(OUTAGE.read_text()) or [prompt]):
        raise RuntimeError("quota exceeded")
    found = re.search(r"#(\d+)$", completion)
    return float(found is not None and found[1] == str(answer))
