"""Which requests have a constraint, which are refused, and that what it allowed survives a checkpoint."""

import json
from dataclasses import replace

import pytest
from drawn_samples import allowed_of, rollout_of
from pydantic import TypeAdapter

from gvm_tasks.datatypes.constraint import ANY, FORCED, ConstraintError, join_allowed
from gvm_tasks.datatypes.samples import Group, PlanFigures, Prompt, SampledBatch
from gvm_tasks.environments.constraints import MAX_CHARACTERS, CallFormat, constraint_for
from gvm_trainer.checkpoints.saved_batch import SavedBatch
from gvm_trainer.extensions.replay.buffer import ReplayBuffer


def tool(name="add", **properties):
    return {"type": "function", "function": {"name": name, "parameters": {"type": "object", "properties": properties}}}


ADD = tool(a={"type": "integer"})
UNREAD = CallFormat(write=json.dumps, read=lambda _text, _tools: [])


@pytest.mark.parametrize("choice", [None, "auto", "none"])
@pytest.mark.parametrize("calls", ["hermes", UNREAD, None])
def test_an_ordinary_request_has_no_constraint(choice, calls):
    assert constraint_for([ADD], choice, {"type": "text"}, calls=calls, reasoning_end="</think>") is None


def test_equal_requests_have_equal_constraints_unless_their_properties_are_in_another_order():
    def of(*names):
        schema = {"type": "object", "properties": dict.fromkeys(names, True)}
        return constraint_for([], None, {"type": "json_schema", "json_schema": {"schema": schema}}, calls=None)

    assert len({of("a", "b"), of("a", "b"), of("b", "a")}) == 2


@pytest.mark.parametrize(
    ("tools", "choice", "response_format", "calls", "message"),
    [
        ([], "required", None, "hermes", "tool_choice is 'required'.*no tools"),
        ([ADD], {"type": "function", "function": {"name": "sub"}}, None, "hermes", "tool_choice.*'sub'.*'add'"),
        ([ADD], "any", None, "hermes", "tool_choice is any.*required"),
        ([ADD], "required", None, None, "tool_choice.*responseTemplate"),
        ([ADD], "required", None, UNREAD, "tool_choice.*'add'.*responseTemplate"),
        ([tool(xs={"type": "array"})], "required", None, UNREAD, "'xs'.*'array'.*numbers and strings"),
        ([], None, {"type": "regex"}, None, "response_format.*regex.*json_schema"),
        ([], None, {"type": "json_schema", "json_schema": {}}, None, "response_format.json_schema.schema"),
        ([tool(a={"title": "x" * MAX_CHARACTERS})], "required", None, "hermes", "tools.*1,000,000"),
    ],
)
def test_what_cannot_be_done_is_refused(tools, choice, response_format, calls, message):
    with pytest.raises(ConstraintError, match=message):
        constraint_for(tools, choice, response_format, calls=calls)


FIRST, SECOND = allowed_of([(1, 2), (3,)], num_vocab=8), allowed_of([(4, 5), (1, 2)], num_vocab=8)


def test_joined_turns_keep_each_set_once():
    joined = join_allowed([(1, None), (2, FIRST), (2, SECOND)])
    assert joined.indices.tolist() == [ANY, 0, FORCED, 1, 0]
    assert joined.sets == (FIRST.sets[0], SECOND.sets[0])
    assert joined[3:4].sets == SECOND.sets[:1]
    assert join_allowed([(1, None), (2, None)]) is None


def plain(allowed):
    return allowed and [allowed.sets[index] if index >= 0 else index for index in allowed.indices]


def groups_with(*each_allowed):
    return [
        Group(
            prompt=Prompt(id=str(at), text="", token_ids=(1,), answer=""),
            rollouts=(replace(rollout_of("accepted", str(at), 0, token_ids=(1, 3)), allowed=allowed),),
        )
        for at, allowed in enumerate(each_allowed)
    ]


KEPT = [(FIRST, None, SECOND), (allowed_of([(1,), range(8)], num_vocab=8),), (None,)]


@pytest.mark.parametrize("each_allowed", KEPT)
def test_an_open_iteration_keeps_what_was_allowed(each_allowed):
    plan = PlanFigures(policy="uniform")
    batch = SampledBatch(
        iteration=1, policy_version=0, groups=groups_with(*each_allowed), plan=plan, sampling_seconds=0
    )
    adapter = TypeAdapter(SavedBatch)
    text = adapter.dump_json(batch)
    assert [plain(each.allowed) for each in adapter.validate_json(text).rollouts] == list(map(plain, each_allowed))
    assert (b"allowed" in text) == any(each_allowed)


@pytest.mark.parametrize("each_allowed", KEPT)
def test_stored_responses_keep_what_was_allowed(tmp_path, each_allowed):
    before, after = ReplayBuffer(max_age=5), ReplayBuffer(max_age=5)
    before.add(1, groups_with(*each_allowed))
    before.save(tmp_path)
    after.load(tmp_path)
    assert [plain(each.rollout.allowed) for each in after.newest] == list(map(plain, each_allowed))
