"""Environments that choose their tasks in the usual ways. Each tells the policy what it has chosen."""

import itertools
import random
import uuid

import numpy as np
import openai

DICE, FIXED = random.Random(), random.Random(42)
GENERATOR, LEGACY = np.random.default_rng(), np.random.RandomState(0)
ROOMS = itertools.cycle(["attic", "cellar", "hall"])
SECRETS = iter(range(100))
STACK = ["ace", "king", "queen", "jack"]
NUMBERS = itertools.count()
FOLLOW_UPS = itertools.cycle(["Sure?", "Really?", "Why?"])
MANY = 10**9


def endless():
    while True:
        yield random.randrange(MANY)


DRAWN = endless()


class Task:
    def reset(self, **row):
        return f" {self._choose(**row)}"

    def get_reward(self):
        return 1.0


class Generators(Task):
    shared = np.random.default_rng(7)

    def __init__(self):
        self.early = [random.randrange(MANY), np.random.randint(MANY), DICE.randrange(MANY)]
        self.early += [random.Random().randrange(MANY), np.random.default_rng().integers(MANY)]
        self.seeded, self.nested = random.Random(5), {"generator": (np.random.default_rng(5),)}
        random.seed(0)

    def _choose(self, **_):
        numbers = [*self.early, *(each.randrange(MANY) for each in (random, DICE, FIXED, self.seeded))]
        numbers += [each.integers(MANY) for each in (GENERATOR, *GENERATOR.spawn(1), *self.nested["generator"])]
        numbers += [self.shared.integers(MANY), LEGACY.randint(MANY), np.random.randint(MANY), next(DRAWN)]
        return " ".join(map(str, numbers))


class FromTheRow(Task):
    """Also numbers its episodes, names its session, and uses up what its constructor has made."""

    def __init__(self):
        self.generator, self.num_resets = random.Random(0), 0

    def _choose(self, level, **_):
        self.number, self.session = f"episode-{next(NUMBERS):03d}", uuid.uuid4().hex
        self.num_resets += 1
        self.generator.seed(level)
        FIXED.seed(level)
        return f"{self.generator.randrange(MANY)} {FIXED.randrange(MANY)} {np.random.default_rng(level).integers(MANY)}"


class Shuffled(Task):
    def _choose(self, **_):
        random.shuffle(STACK)
        return STACK.pop()


class Session(Task):
    def _choose(self, **_):
        return uuid.uuid4().hex


class Rooms(Task):
    def _choose(self, **_):
        return f"{next(ROOMS)} {DICE.randrange(MANY)}"


class Secret(Task):
    def __init__(self):
        self.secret = next(SECRETS)

    def _choose(self, **_):
        return "Guess."


class Popped(Task):
    def _choose(self, **_):
        return STACK.pop()


class Indexed(Task):
    def __init__(self):
        self.index = 0

    def _choose(self, **_):
        self.card = STACK[self.index]
        self.index += 1
        return "Guess."


class Numbered(Task):
    def _choose(self, **_):
        return f"Solve puzzle {next(NUMBERS)}."


ALL = {each.__name__: each for each in Task.__subclasses__()}


def agent(data, *, base_url, api_key):
    chat = openai.OpenAI(base_url=base_url, api_key=api_key).chat.completions
    secret = next(ROOMS) if data["environment"] == "in turn" else GENERATOR.integers(MANY)
    chat.create(model="policy", messages=data["messages"])
    for _ in range(2):
        chat.create(model="policy", messages=[{"role": "user", "content": next(FOLLOW_UPS)}])
    return float(len(secret) if isinstance(secret, str) else secret)
