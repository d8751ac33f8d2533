"""What `gvm probe` and `gvm doctor` say about the reward's verdicts."""

from types import SimpleNamespace

from drawn_samples import named, rollout_of
from health_records import job_spec

from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch
from gvm_tasks.rewards.watch import RewardWatch
from gvm_trainer.trials.steps import reward_remarks


def remarks_on(num_prompts, outcome):
    spec, rollouts = job_spec(), (rollout_of(outcome, finish_reason="length"),) * 4
    groups = [Group(prompt=named(str(number)), rollouts=rollouts) for number in range(num_prompts)]
    batch = SampledBatch(
        iteration=1, policy_version=0, groups=groups, plan=PlanFigures(policy="uniform"), sampling_seconds=1.0
    )
    watch = RewardWatch(spec, None, needs_positive_rewards=False)
    loop = SimpleNamespace(spec=spec, reward_watch=watch, checkpointer=SimpleNamespace(run_dir="my run"))
    return reward_remarks(loop, batch)


def test_enough_prompts_give_the_findings_of_a_run():
    (cut_off, no_gradient), refer_to_samples = remarks_on(64, "rejected")
    assert refer_to_samples
    assert cut_off.startswith("Most responses are cut off: 100 % of 256 responses")
    assert no_gradient.endswith("`gvm samples 'my run'` shows the responses")


def test_small_probe_reports_a_likely_cause_only_if_nothing_is_accepted():
    (remark,) = remarks_on(2, "rejected").texts
    assert remark.startswith("all 8 responses were rejected; 100 % were cut off. Raise rollout.maxResponseTokens")
    assert remarks_on(2, "accepted") == ([], False)
