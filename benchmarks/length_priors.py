"""The simulation of `benchmarks.recorded_run`, with the idea that `benchmarks.pretrained` calls `length`.

    python -m benchmarks.length_priors LOG --only 14,500

Each fifth of the prompts, by length, has its own prior, and the choice is half as sharp.
"""

from collections.abc import Sequence
from typing import Any
from unittest.mock import patch

import numpy as np
from benchmarks import recorded_run

from gvm_allocator.allocation.select import policy as gvm_select
from gvm_api.wire import PromptOutcome
from gvm_cli.simulate.logged_world import LoggedWorld
from gvm_trainer.schedules.requests import Requests


def use_length_priors() -> None:
    """In this process, simulated prompts name their fifth as their source."""
    probabilities, batch, rules, observe = gvm_select.probabilities, LoggedWorld.batch, Requests.rules, Requests.observe
    sources: dict[str, str] = {}

    def mildly(*arguments: Any, sharpness: float, least: float) -> Any:
        return probabilities(*arguments, sharpness=sharpness / 2, least=least)

    def noting_sources(world: LoggedWorld, *arguments: Any) -> Any:
        prompts = batch(world, *arguments)
        assert prompts.prompt_tokens is not None
        fifths = np.digitize(prompts.prompt_tokens, np.quantile(world.pool.prompt_tokens, [0.2, 0.4, 0.6, 0.8]))
        sources.update(zip(prompts.ids, map(str, fifths), strict=True))
        return prompts

    def rules_by_source(requests: Requests, ids: Sequence[str], **more: Any) -> Any:
        return rules(requests, ids, sources=[sources[name] for name in ids if requests.spec.allocation.selects], **more)

    def observe_by_source(requests: Requests, stage: Any, outcomes: tuple[PromptOutcome, ...]) -> Any:
        if requests.spec.allocation.selects:
            outcomes = tuple(each.model_copy(update={"source": sources.get(each.id, "")}) for each in outcomes)
        return observe(requests, stage, outcomes)

    patch.object(gvm_select, "probabilities", mildly).start()
    patch.object(LoggedWorld, "batch", noting_sources).start()
    patch.multiple(Requests, rules=rules_by_source, observe=observe_by_source).start()


if __name__ in ("__main__", "__mp_main__"):  # the second is its name in the simulation's worker processes
    use_length_priors()
if __name__ == "__main__":
    recorded_run.main()
