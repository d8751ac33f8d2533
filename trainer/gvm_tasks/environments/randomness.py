"""Makes the random numbers of users' code follow from the episode's seed.

Every episode is a fork of one process, so a generator that exists there would give each episode the same numbers. Such
generators are found once, before the first fork, and each episode seeds them anew. Generators that the episode makes
without a seed get one from the episode's seed, so an episode that is played again draws the same task.

`uuid`, `secrets` and `os.urandom` are left alone. They name containers and sessions, which two plays of an episode must
not share.
"""

import gc
import random
import sys
from collections.abc import Iterable
from typing import Any

_SEED_BITS = 32
"""NumPy's global generator takes no more."""


def find_generators(roots: Iterable[object], *, among: set[int] | None = None) -> list[Any]:
    """The generators of `random`, NumPy and torch that can be reached from `roots`, the nearest first.

    The order is the same in every process that has run the same code. With `among`, the search passes only through the
    objects with these IDs.
    """
    kinds = _generator_kinds()
    generators: list[Any] = []
    seen: set[int] = set()
    level = list(roots)
    while level:
        containers = []
        for member in level:
            is_generator = issubclass(type(member), kinds)  # isinstance would wake lazy proxies
            if not (is_generator or type(member) is tuple or gc.is_tracked(member)) or id(member) in seen:
                continue
            seen.add(id(member))
            if is_generator:
                generators.append(member)
            if among is None or type(member) is tuple or id(member) in among:
                containers.append(member)
        level = gc.get_referents(*containers)
    return generators


def seed_episode(seed: int, inherited: Iterable[Any]) -> None:
    """Seed the `inherited` generators, the global ones, and all that are made without a seed from now on."""
    seeds = _SeedSource(f"episode {seed}")
    _replace_entropy(seeds)
    for generator in inherited:
        _seed(generator, seeds.getrandbits(_SEED_BITS))
    _seed_global_generators(seeds.getrandbits(_SEED_BITS))


def seed_instance(seed: int, instance: object) -> None:
    """Seed the generators that the constructor of `instance` has made or seeded.

    In TRL, an instance plays many episodes, so `Random(0)` in its constructor gives each of them other numbers.
    """
    seeds = _SeedSource(f"instance {seed}")
    made_since_fork = set(map(id, gc.get_objects()))  # the older objects are frozen, and not listed
    for generator in find_generators([instance], among=made_since_fork):
        _seed(generator, seeds.getrandbits(_SEED_BITS))
    _seed_global_generators(seed)


class _SeedSource(random.Random):
    seed = random.Random.seed  # as it is before `_replace_entropy`


def _generator_kinds() -> tuple[type, ...]:
    kinds: list[type] = [random.Random]
    if (numpy_random := sys.modules.get("numpy.random")) is not None:
        kinds.append(numpy_random.BitGenerator)  # Generator and RandomState each have one
    if (torch := sys.modules.get("torch")) is not None:
        kinds.append(torch.Generator)
    return tuple(kinds)


def _seed(generator: Any, seed: int) -> None:
    if isinstance(generator, random.Random):
        generator.seed(seed)
    elif hasattr(generator, "manual_seed"):
        generator.manual_seed(seed)
    else:  # NumPy's bit generators cannot be seeded again. This state includes the seeds that `spawn` hands out.
        generator.__setstate__(type(generator)(seed).__getstate__())


def _seed_global_generators(seed: int) -> None:
    random.seed(seed)
    if (numpy := sys.modules.get("numpy")) is not None:
        numpy.random.seed(seed)
    if (torch := sys.modules.get("torch")) is not None:
        torch.manual_seed(_SeedSource(seed).getrandbits(_SEED_BITS))  # with the same seed it would copy NumPy


def _replace_entropy(seeds: _SeedSource) -> None:
    """Let generators without a seed take one from `seeds`, and not from the operating system."""

    def seed(generator: random.Random, a: Any = None, version: int = 2) -> None:
        _SeedSource.seed(generator, seeds.getrandbits(128) if a is None else a, version)

    random.Random.seed = seed  # type: ignore[assignment, method-assign]  # it has the same parameters
    if "numpy" in sys.modules:
        vars(sys.modules["numpy"].random.bit_generator)["randbits"] = seeds.getrandbits
