"""A checkpoint remembers which of the episodes that were sampled ahead have failed."""

import json

from drawn_samples import named, rollout_of
from pydantic import TypeAdapter

from gvm_tasks.datatypes.samples import EpisodeRecord, Group, PlanFigures, SampledBatch
from gvm_trainer.checkpoints.migrations.loop_state import upgraded_loop_state
from gvm_trainer.checkpoints.saved_batch import SavedBatch


def unjudged(message, *, has_failed):
    episode = EpisodeRecord(messages=[], num_turns=1, num_tool_calls=0, has_failed=has_failed)
    return rollout_of("error", message=message, episode=episode)


def test_failed_episodes_are_recognised_by_their_field_and_as_earlier_releases_saved_them():
    rollouts = (
        unjudged("environment: f hangs", has_failed=True),
        unjudged("reward math raised", has_failed=False),
        unjudged("in any words", has_failed=True),
    )
    groups, plan = [Group(prompt=named("a"), rollouts=rollouts)], PlanFigures(policy="uniform")
    batch = SampledBatch(iteration=2, policy_version=0, groups=groups, plan=plan, sampling_seconds=1.0)
    adapter = TypeAdapter(SavedBatch)
    saved = json.loads(adapter.dump_json(batch))
    assert [rollout.has_failed_episode for rollout in adapter.validate_python(saved).rollouts] == [True, False, True]

    for rollout in saved["groups"][0]["rollouts"]:
        del rollout["episode"]["has_failed"]
    (saved,) = upgraded_loop_state({"ahead": saved, "metricsLine": {}})["sampled"]
    assert [rollout.has_failed_episode for rollout in adapter.validate_python(saved).rollouts] == [True, False, False]
