"""Chooses processes, signals and times at random. The same seed gives the same ones."""

import random
from dataclasses import dataclass
from typing import Any, Self

ROLLOUT, ENGINE, ALLOCATOR = "rollout server", "its engine", "allocator"
RANK_0, RANK_1, TORCHRUN, VERIFIER, RUNNER = "learner rank 0", "another rank", "torchrun", "verifier", "gvm run"
VICTIMS = (ROLLOUT, ENGINE, ALLOCATOR, RANK_0, RANK_1, TORCHRUN, VERIFIER, RUNNER)
SIGNALS = ("SIGKILL", "SIGTERM", "SIGSTOP")
JUDGE, STORE, VOLUME = "judge", "store", "volume"
OUTAGES = ("reset", "hang", "503", "429")
"""What a judge or a store does with every request. The status 429 comes with a date in Retry-After."""
LONGEST_OUTAGE_SECONDS = 8
"""Except for those that are meant to outlast the job's deadline."""

FIRST_SYNC, SAVING = "first_sync", "saving"
STAGES = ("plan", "main", "score", "train", "sync", "evaluate", "checkpoint")
PILOT_STAGES = ("pilot", "grad_norms")
"""Stages that only exist with schedule two_stage."""

_LONGEST_FREEZE_SECONDS, _LONGEST_DELAY_SECONDS = 5.0, 10.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Blow:
    """A signal to one process, an outage of a service, or the loss of the run directory."""

    victim: str
    signal: str
    seconds: float = 0.0
    """Seconds between SIGSTOP and SIGCONT, or of an outage. 0: a stopped process is never continued."""
    delay: float = 0.0
    """Seconds after the point's first signal."""

    @property
    def is_lasting_freeze(self) -> bool:
        """Whether the process stays stopped until the run replaces it."""
        return self.signal == "SIGSTOP" and not self.seconds


@dataclass(frozen=True, kw_only=True, slots=True)
class Point:
    """One or two signals, the first one in a given stage of an iteration."""

    stage: str
    blows: tuple[Blow, ...]

    @classmethod
    def from_json(cls, record: dict[str, Any]) -> Self:
        """Read the output of `dataclasses.asdict`."""
        return cls(stage=record["stage"], blows=tuple(Blow(**blow) for blow in record["blows"]))


def draw_points(seed: int, *, schedule: str, num_ranks: int, num_points: int) -> list[Point]:
    """The points of one run, in order."""
    lot = random.Random(seed)
    stages = [FIRST_SYNC, *STAGES, *(PILOT_STAGES if schedule == "two_stage" else ()), SAVING]
    victims = [victim for victim in VICTIMS if victim != RANK_1 or num_ranks > 1]
    chosen = [lot.choice(stages) for _ in range(num_points)]
    chosen = [s for i, s in enumerate(chosen) if s not in chosen[:i] or s not in (FIRST_SYNC, SAVING)]
    chosen.sort(key=lambda stage: (stage == SAVING) - (stage == FIRST_SYNC))  # the first and the last stage occur once
    return [Point(stage=stage, blows=_blows(lot, victims)) for stage in chosen]


def draw_outage_points(seed: int, *, num_ranks: int) -> list[Point]:
    """An outage of the judge, one of the store, a kill and a freeze, in any order.

    In one run of six the learner stays frozen, and in one of six the judge stays away beyond the deadline.
    """
    lot = random.Random(seed)
    victims = [victim for victim in VICTIMS if victim != RANK_1 or num_ranks > 1]

    def outage(service: str, seconds: float = 0.0) -> Blow:
        return Blow(
            victim=service, signal=lot.choice(OUTAGES), seconds=seconds or lot.randint(1, LONGEST_OUTAGE_SECONDS)
        )

    kill = Blow(victim=lot.choice(victims), signal="SIGKILL")
    restart = lot.choice([Blow(victim=VOLUME, signal="lost"), Blow(victim=RANK_0, signal="SIGKILL")])
    freeze = Blow(
        victim=lot.choice(victims), signal="SIGSTOP", seconds=round(lot.uniform(0.2, _LONGEST_FREEZE_SECONDS), 2)
    )
    groups = [(outage(JUDGE),), (outage(STORE), restart)[: lot.choice((1, 2, 2))], (kill,), (freeze,)]
    lot.shuffle(groups)
    rare = [(Blow(victim=RANK_0, signal="SIGSTOP"),), (outage(JUDGE, 5 * LONGEST_OUTAGE_SECONDS),)]
    if (choice := seed % 6) < len(rare):
        groups.insert(lot.randint(1, 2), rare[choice])
    return [Point(stage=lot.choice(STAGES), blows=blows) for blows in groups]


def _blows(lot: random.Random, victims: list[str]) -> tuple[Blow, ...]:
    hit = lot.sample(victims, lot.choice((1, 1, 2)))
    delays = [0.0, lot.choice((0.0, lot.uniform(0.0, _LONGEST_DELAY_SECONDS)))]
    return tuple(_blow(lot, victim, round(delay, 2)) for victim, delay in zip(hit, delays, strict=False))


def _blow(lot: random.Random, victim: str, delay: float) -> Blow:
    signal = lot.choice(("SIGKILL", *SIGNALS))
    seconds = round(lot.uniform(0.2, _LONGEST_FREEZE_SECONDS), 2) if signal == "SIGSTOP" else 0.0
    return Blow(victim=victim, signal=signal, seconds=seconds, delay=delay)
