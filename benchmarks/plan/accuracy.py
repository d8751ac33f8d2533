"""Measured over planned in the published runs: for sampling, for training, and for the price of a trained token.

The model of time has two free constants, the achieved shares of a GPU's arithmetic and of its bandwidth. For each
source they are fitted to the times of all other sources. The product's round values are shown beside that.
"""

import itertools
import math
import statistics
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from benchmarks.plan.published_prices import highest_prices, median_prices
from benchmarks.plan.records import Record
from tests.support.public_configs import CONFIGS

from gvm_api.gpu_time.prices import gpu_seconds, priced_gpu
from gvm_api.gpu_time.speed import BANDWIDTH_SHARE, COMPUTE_SHARE, Speed
from gvm_api.model_size import ModelSize
from gvm_checks.plan.duration import sampling, training
from gvm_checks.plan.estimate import RANGE
from gvm_checks.plan.servers import server_memory
from gvm_checks.plan.workload import Assumptions, workload

_INFINIBAND = 1600e9 / 8
"""Bytes per second between the nodes of the runs. An assumption."""


class Shares(NamedTuple):
    """Of a GPU's peaks."""

    compute: float
    bandwidth: float


SHIPPED = Shares(COMPUTE_SHARE, BANDWIDTH_SHARE)
_CANDIDATES = [Shares(c / 100, b / 100) for c, b in itertools.product(range(30, 65, 5), range(40, 95, 10))]


class Ratios(NamedTuple):
    """Measured over planned. None where a run has no such stage, or is not comparable."""

    sampling: float | None
    training: float | None
    price: float | None
    sampling_without_graphs: float | None


def ratios(record: Record, shares: Shares = SHIPPED) -> Ratios:
    """Times are planned at the run's mean lengths. The price is the job's, which knows neither these nor the GPU."""
    spec, shape, gpu = record.spec, record.shape, record.gpu
    assumed = Assumptions(
        prompt_tokens=record.count("prompt_mean"),
        response_tokens=record.count("response_mean"),
        trained_share=1.0,
        counts_savings=False,
        interconnect=_INFINIBAND,
        compute_share=shares.compute,
        bandwidth_share=shares.bandwidth,
    )
    work = workload(spec, shape, assumed)
    server = server_memory(spec, shape, gpu.memory)
    sampled = record.sampling_seconds / sampling(spec, shape, gpu, server, work.num_samples, assumed).seconds or None
    return Ratios(
        sampling=sampled if record.has_graphs else None,
        training=record.training_seconds / training(spec, shape, gpu, work, assumed).seconds or None,
        price=record.prices.trained / _price(record, shares) if record.prices and record.has_graphs else None,
        sampling_without_graphs=None if record.has_graphs else sampled,
    )


def _price(record: Record, shares: Shares) -> float:
    size = ModelSize.of(CONFIGS[record.row["model"]])
    gpu = priced_gpu(record.spec, size)
    speed = Speed.of(gpu, record.spec.model, compute_share=shares.compute, bandwidth_share=shares.bandwidth)
    seconds = gpu_seconds(record.spec, size, speed, gpu_memory=gpu.memory)
    return seconds.trained / seconds.generated


def left_out(records: Sequence[Record]) -> list[tuple[Shares, Ratios]]:
    """For each record, the shares that fit the other sources best, and its ratios with those."""
    tried = {shares: [ratios(record, shares) for record in records] for shares in _CANDIDATES}

    def error(shares: Shares, without: str) -> float:
        times = [
            (record.source, ratio)
            for record, found in zip(records, tried[shares], strict=True)
            for ratio in (found.sampling, found.training)
            if ratio and record.source != without
        ]
        num_times = Counter(source for source, _ in times)  # each source counts once
        return sum(abs(math.log(ratio)) / num_times[source] for source, ratio in times)

    fitted = {
        source: min(_CANDIDATES, key=lambda shares: error(shares, source))
        for source in {record.source for record in records}
    }
    return [(fitted[record.source], tried[fitted[record.source]][at]) for at, record in enumerate(records)]


def share_within(values: Sequence[float], low: float, high: float) -> float:
    return sum(low <= value <= high for value in values) / len(values)


def tables(records: Sequence[Record]) -> Iterator[str]:
    """The lines of a table of the records, and of one that sums it up."""
    fits, shipped = left_out(records), [ratios(record) for record in records]
    names = [name.replace("_", " ") for name in Ratios._fields]
    yield f"| measured / planned, source left out | GPU | fitted shares | {' | '.join(names)} |\n{'|---' * 7}|"
    for record, (shares, found) in zip(records, fits, strict=True):
        cells = " | ".join(f"{ratio:.2f}" if ratio else "" for ratio in found)
        yield f"| {record.row['id']} | {record.row['gpu']} | {shares.compute:g}, {shares.bandwidth:g} | {cells} |"
    yield "\n| measured / planned | shares | records | sources | median | range | within a factor of 2 |"
    yield f"{'|---' * 7}|"
    for (column, name), (label, rows) in itertools.product(
        enumerate(names), (("source left out", [found for _, found in fits]), ("as shipped", shipped))
    ):
        values = [ratio for row in rows if (ratio := row[column])]
        sources = {record.source for record, row in zip(records, rows, strict=True) if row[column]}
        yield (
            f"| {name} | {label} | {len(values)} | {len(sources)} | {statistics.median(values):.2f} | "
            f"{min(values):.2f} to {max(values):.2f} | {share_within(values, 0.5, 2):.0%} |"
        )
    times = [ratio for found in shipped for ratio in (found.sampling, found.training) if ratio]
    yield f"\nThe range of gvm plan, {RANGE[0]} to {RANGE[1]}, holds {share_within(times, *RANGE):.0%} of the times."
    for name, prices in (("median", median_prices(records)), ("highest", highest_prices(records))):
        yield f"The {name} prices of the runs: prefilled {prices.prefilled:g}, trained {prices.trained:g}."
