"""Episodes draw different tasks, and the same ones after a restart. Code that cannot do that is refused."""

import pytest
from played_episodes import game

from gvm_api.errors import InvalidInputError

CLASSES = {"class": "users_draws:ALL"}


@pytest.fixture(scope="module")
def classes():
    with game(CLASSES) as opened:
        yield opened


def task(opened, name, seed, **row):
    assert opened.play(environment=name, seed=seed, **row).reward == 1
    return opened.policy.read().partition("Go. ")[2].partition("<")[0].split()


def test_every_generator_gives_each_episode_numbers_of_its_own(classes):
    numbers = [number for seed in (1, 2, 3) for number in task(classes, "Generators", seed)]
    assert len(set(numbers)) == len(numbers) == 3 * 16


def test_an_episode_draws_the_same_task_after_a_restart(classes):
    with game(CLASSES) as restarted:
        assert task(restarted, "Generators", 5) == task(classes, "Generators", 5)


def test_a_task_from_the_row_depends_on_nothing_else(classes):
    first, again, other = (task(classes, "FromTheRow", seed, level=level) for seed, level in [(1, 4), (2, 4), (1, 5)])
    assert first == again != other


def test_a_list_may_be_used_up_in_a_random_order(classes):
    assert len({task(classes, "Shuffled", seed)[0] for seed in range(6)}) > 1


def test_two_plays_of_an_episode_never_share_a_uuid(classes):
    assert task(classes, "Session", 1) != task(classes, "Session", 1)


@pytest.mark.parametrize(
    ("name", "variable"),
    [
        ("Rooms", "ROOMS"),
        ("Secret", "SECRETS"),
        ("Popped", "STACK"),
        ("Indexed", "self.index"),
        ("Numbered", "NUMBERS"),
    ],
)
def test_a_class_that_would_always_begin_with_its_first_task_is_refused(classes, name, variable):
    with pytest.raises(InvalidInputError, match=rf"spec\.environment\.class: users_draws:ALL .*{variable}.*random"):
        classes.play(environment=name)


@pytest.mark.slow
def test_an_agent_may_draw_its_task_but_not_take_it_in_turn():
    with game({"agent": "users_draws:agent"}) as agent:
        first, second, again = (agent.play(environment="drawn", seed=seed).reward for seed in (1, 2, 1))
        assert first == again != second
        with pytest.raises(InvalidInputError, match=r"spec\.environment\.agent: .*'attic' in next\(users_draws.ROOMS"):
            agent.play(environment="in turn")
