"""The records of `fleet`, and the gains that follow from them."""

from pathlib import Path
from statistics import fmean

from pydantic import BaseModel

PUBLISHED = Path(__file__).parents[1] / "results/fleet.jsonl"


class Price(BaseModel, extra="forbid"):
    """What a sample costs with one setting, on the best of the layouts that were tried."""

    mean_tokens: int
    limit: int
    num_gpus: int
    lead: int
    updates: int
    layout: str
    gpu_seconds: float
    """For a sample, on all GPUs."""
    age: float
    unused: float
    planned_gpu_seconds: float
    """The estimate of `gvm plan`."""


def read_prices(file: Path = PUBLISHED) -> list[Price]:
    """The records, if there are any."""
    return list(map(Price.model_validate_json, file.read_text().splitlines())) if file.exists() else []


def gain(num_gpus: int, lead: int, updates: int, file: Path = PUBLISHED) -> float | None:
    """Samples per GPU hour over those of maxStaleness 1 with two updates, in the mean over the lengths."""
    prices = [price for price in read_prices(file) if price.num_gpus == num_gpus]
    ours, today = (
        {(price.mean_tokens, price.limit): price.gpu_seconds for price in prices if (price.lead, price.updates) == each}
        for each in ((lead, updates), (1, 2))
    )
    ratios = [today[lengths] / seconds for lengths, seconds in ours.items() if lengths in today]
    return fmean(ratios) if ratios else None
