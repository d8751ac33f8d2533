"""Days of scrapes in a few seconds: what processes expose over time, sent to a Prometheus by remote write.

Unlike promtool's backfill, remote write carries staleness markers, so a series ends as it does in a real scrape.
"""

import math
from collections import defaultdict

import httpx2
import numpy as np

SCRAPE_SECONDS = 30
"""The chart's default."""
_OFFSET_SECONDS = 7
"""No scrape falls on the edge of a query's window, where Prometheus 2 and 3 differ."""

FLAGS = ("--web.enable-remote-write-receiver", "--storage.tsdb.min-block-duration=10d")
"""Prometheus takes samples that are up to half a block older than its newest."""

_STALE = np.array([0x7FF0000000000002], dtype="<u8").view("<f8")


def last_scrape(moment):
    return math.floor((moment - _OFFSET_SECONDS) / SCRAPE_SECONDS) * SCRAPE_SECONDS + _OFFSET_SECONDS


def scrapes(after, until):
    """The moments of all scrapes in (after, until]."""
    return range(last_scrape(after) + SCRAPE_SECONDS, last_scrape(until) + 1, SCRAPE_SECONDS)


class History:
    """Samples by series. Each series must be added in the order of time."""

    def __init__(self):
        self._parts = defaultdict(list)

    def add(self, name, labels, moments, values):
        self._parts[tuple(sorted({**labels, "__name__": name}.items()))].append((moments, values))

    def send(self, url):
        request = b"".join(_field(1, _series(labels, parts)) for labels, parts in self._parts.items())
        # Snappy's format for one literal, without any compression.
        body = _varint(len(request)) + b"\xfc" + (len(request) - 1).to_bytes(4, "little") + request
        headers = {"Content-Encoding": "snappy", "Content-Type": "application/x-protobuf"}
        answer = httpx2.post(f"{url}/api/v1/write", content=body, headers=headers, timeout=300)
        assert answer.status_code == 204, answer.text


class Target:
    """A scraped process. Call `until` before each change of its registry, and at its end."""

    def __init__(self, history, registry, start, **labels):
        self._history, self._registry, self._now, self._labels = history, registry, start, labels

    def until(self, moment):
        moments, self._now = scrapes(self._now, moment), moment
        if not moments:
            return
        self._history.add("up", self._labels, moments, 1.0)
        for family in self._registry.collect():
            for sample in family.samples:
                self._history.add(sample.name, self._labels | sample.labels, moments, sample.value)


def _series(labels, parts):
    """A TimeSeries of Prometheus' protocol, with a staleness marker wherever the next scrape lacks it."""
    moments = np.concatenate([np.arange(each.start, each.stop, each.step) for each, _ in parts])
    values = np.concatenate([np.full(len(each), value, dtype="<f8") for each, value in parts])
    ends = np.flatnonzero(np.diff(moments, append=0) != SCRAPE_SECONDS)
    moments, values = np.insert(moments, ends + 1, moments[ends] + SCRAPE_SECONDS), np.insert(values, ends + 1, _STALE)
    # Each sample is field 2 with 16 bytes: a double in field 1, and milliseconds as a varint of 6 bytes in field 2.
    samples = np.empty((len(moments), 18), dtype=np.uint8)
    samples[:, :3], samples[:, 11] = (0x12, 16, 0x09), 0x10
    samples[:, 3:11] = values.view(np.uint8).reshape(-1, 8)
    samples[:, 12:] = (1000 * moments[:, None] >> 7 * np.arange(6)) & 0x7F
    samples[:, 12:17] |= 0x80
    pairs = (_field(1, _field(1, name.encode()) + _field(2, value.encode())) for name, value in labels)
    return b"".join(pairs) + samples.tobytes()


def _field(number, content):
    return _varint(number << 3 | 2) + _varint(len(content)) + content


def _varint(number):
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)
