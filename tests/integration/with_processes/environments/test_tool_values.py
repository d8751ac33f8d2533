"""A tool's list stays a list for a TRL reward, and its image is refused."""

import pytest
from played_episodes import game
from scripted_episodes import call

from gvm_api.errors import InvalidInputError


@pytest.fixture(scope="module")
def depot():
    tools = {"tools": ["users_clerk:query", "users_clerk:camera"]}
    with game(tools, reward={"type": "python", "function": "users_clerk:rows_found"}) as opened:
        yield opened


@pytest.mark.parametrize(
    ("sql", "num_rows", "text"),
    [("values ('a', 1), ('b', 2)", 2, "[('a', 1), ('b', 2)]"), ("select 1 where 0", 0, "[]")],
)
def test_the_reward_gets_the_list_and_the_policy_its_text(depot, sql, num_rows, text):
    rollout = depot.play(call("query", sql=sql), "Done.")
    assert (rollout.reward, rollout.episode.messages[1]["content"]) == (num_rows, text)


def test_an_image_is_refused_with_the_name_of_its_tool(depot):
    with pytest.raises(InvalidInputError, match=r"spec\.environment\.tools: users_clerk:camera .* image.*text"):
        depot.play(call("camera", shelf="B2"))
