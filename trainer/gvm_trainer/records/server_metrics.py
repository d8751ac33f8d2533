"""Passes on the metrics of vLLM servers in the learner's pod, which only listen on the loopback."""

import logging
import os
import socket
from collections.abc import Iterable, Sequence

import httpx2
from prometheus_client import Metric
from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.registry import Collector, CollectorRegistry

from gvm_api import env, names

logger = logging.getLogger(__name__)


def add_server_metrics(registry: CollectorRegistry, urls: Sequence[str]) -> None:
    """Add the servers' metrics to each scrape if they share this pod. Other servers are scraped directly."""
    if env.SERVER_COMMAND in os.environ:
        registry.register(_Servers(urls))


class _Servers(Collector):
    def __init__(self, urls: Sequence[str]) -> None:
        self._urls = urls
        # Eight servers that hang must not use up Prometheus' default timeout of 10 s.
        self._http = httpx2.Client(timeout=1.0, trust_env=False, headers={"Connection": "close"})

    def collect(self) -> Iterable[Metric]:
        families: dict[str, Metric] = {}
        for index, url in enumerate(self._urls):
            labels = {"instance": f"{socket.gethostname()}/server-{index}", "role": names.ROLLOUT}
            for family in self._scrape(url):
                merged = families.setdefault(family.name, Metric(family.name, family.documentation, family.type))
                merged.samples += [sample._replace(labels=sample.labels | labels) for sample in family.samples]
        return families.values()

    def _scrape(self, url: str) -> list[Metric]:
        try:
            text = self._http.get(f"{url}/metrics").raise_for_status().text
        except httpx2.HTTPError as error:
            logger.warning("this scrape lacks the metrics of server %s: %r", url, error)
            return []
        return [family for family in text_string_to_metric_families(text) if family.name.startswith("vllm:")]
