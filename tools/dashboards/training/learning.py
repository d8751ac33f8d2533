"""Panels with an overview, and on learning."""

from functools import partial

from gvm_api.finding import NO_FINDINGS
from tools.dashboards import panels
from tools.dashboards.boards import Row
from tools.dashboards.panels import PHASE_COLORS, Frame, Query, lines, number, word
from tools.dashboards.promql import ONE_JOB as JOB
from tools.dashboards.promql import or_word

_ITERATIONS_LEFT = f"({JOB.newest('gvm_max_iterations')} - {JOB.newest('gvm_iteration')})"
_ENTROPY = JOB.newest("gvm_entropy_nats")
_SCORING_SECONDS = JOB.newest("gvm_stage_seconds_total", where=('stage="score"',))
_KL = (
    f"{JOB.newest('gvm_policy_kl_nats')} and on () ({JOB.newest('gvm_step')} > {JOB.newest('gvm_iteration')} "
    f"or ({JOB.newest('gvm_sample_staleness_iterations')} > 0 unless {_SCORING_SECONDS} > 0))"
)
"""Absent where it is only rounding noise, see `has_moved_since_sampling`."""
_GRADED = "A graded reward has none: its score is the mean reward, in the next panel."
_IN_STATUS = "first set, in the job's status"


def glance() -> Row:
    """The first row."""
    return Row("At a glance", (_phase(), _stage(), *_standing(), _findings(), *_vital_signs()))


def rows() -> tuple[Row, Row]:
    """The rows on what the model learns, and on its updates."""
    return Row("Learning", (*_outcomes(), *_responses())), Row("Updates", _updates())


def objective_row() -> Row:
    """The row on what only some objectives have."""
    return Row("KL, clipping, replay and fitted baselines", (*_off_policy(), _baseline()), is_collapsed=True)


def _baseline() -> panels.Number:
    says = (
        "The fitted baseline in use. Normal: that of algorithm.baseline. Another one takes its place until it has "
        "been fitted, and if its fit diverges."
    )
    frame = Frame("Baseline", says, "none", width=4, none="not fitted")
    baseline = JOB.last_turn("gvm_lever_choice", "choice", 'lever="baseline"')
    return word(frame, Query(or_word(baseline, "choice", frame.none), "{{choice}}"), colors={})


def _phase() -> panels.Number:
    reported = f"max by (phase) {JOB.headings()}"
    seen = f'label_replace(0 * {JOB.newest("gvm_iteration")} + 1, "phase", "Running", "", "")'
    says = (
        "The job's phase according to the operator. Without an operator (a run on one machine) it is Running while "
        "the learner is scraped. Normal: Running or Succeeded."
    )
    frame = Frame("Phase", says, "none", width=4, height=4, none="gone, or not scraped")
    return word(
        frame, Query(or_word(f"({reported}) or on () {seen}", "phase", frame.none), "{{phase}}"), colors=PHASE_COLORS
    )


def _stage() -> panels.Number:
    says = (
        "Current stage of the learner: sft, plan, main, score, train, sync, evaluate, records, checkpoint, and with "
        "policy gvm_paper pilot and grad_norms. While no learner runs, it is the last stage that was scraped."
    )
    frame = Frame("Stage", says, "none", width=4, height=4, none="none seen")
    stage = JOB.last_turn("gvm_stage", "stage")
    return word(frame, Query(or_word(stage, "stage", frame.none), "{{stage}}"), colors={})


def _findings() -> panels.Number:
    says = (
        "What the run's records show to be wrong with its training. gvm status gives the evidence and the remedy, and "
        f"docs/troubleshooting.md explains each. Normal: {NO_FINDINGS}."
    )
    frame = Frame("Findings", says, "none", width=8, height=3, none="not reported")
    query = Query(or_word(JOB.last_active("gvm_finding", "reason"), "reason", frame.none), "{{reason}}")
    return word(frame, query, colors={NO_FINDINGS: "green", frame.none: "text"}, otherwise="red")


def _from_status(name: str, *by: str) -> str:
    """A figure of the job's status, which outlasts the learner.

    A run without an operator shows the learner's last figure, and a deleted job its last status.
    """
    status, learner = JOB.newest(f"gvm_job_{name}"), JOB.newest(f"gvm_{name}", *by)
    last = f"{JOB.last_known(f'gvm_job_{name}')} or on () {JOB.last_known(f'gvm_{name}', *by)}"
    return f"{status} or on () (({learner} or on () {last}) unless on () {JOB.of('gvm_job_phase')})"


def _mean_iteration_seconds() -> str:
    """Time divided by iterations over the last six hours, or else the last iteration's duration.

    A mean of gvm_iteration_seconds over time would be too low: a long iteration is only shown during the next one.
    Iteration 0 is only an evaluation, so its duration is not used.
    """
    iteration, ended = JOB.of("gvm_iteration"), JOB.of("gvm_last_iteration_timestamp_seconds")
    mean = f"sum(delta(({ended} and {iteration})[6h:1m])) / (sum(delta({iteration}[6h:1m])) > 0)"
    return f"({mean} or ({JOB.newest('gvm_iteration_seconds')} and {JOB.newest('gvm_iteration')} > 0))"


def _time_left() -> str:
    estimate = f"{_ITERATIONS_LEFT} * {_mean_iteration_seconds()}"
    succeeded, stopped = (JOB.newest("gvm_job_phase", where=(m,)) for m in ('phase="Succeeded"', 'phase!="Running"'))
    return f"0 * ({succeeded} == 1) or ({estimate} unless {stopped} == 1)"


def _standing() -> tuple[panels.Number, ...]:
    small = partial(Frame, width=4, height=4, none="not reported")
    held_out = (
        "at the last evaluation: of the first set as in the job's status, or of each set for a run on one machine. "
        "Normal: above its initial value."
    )
    return (
        number(
            small("Iteration", "Completed iterations, and the total.", "none"),
            Query(_from_status("iteration"), "done"),
            Query(_from_status("max_iterations"), "of"),
        ),
        number(
            small(
                "Time left",
                "Remaining iterations multiplied by the mean duration of those in the last six hours, with their "
                "evaluations and checkpoints. It does not include waiting for pods.",
                panels.SECONDS,
                none="no estimate",
            ),
            Query(_time_left()),
        ),
        number(
            small("Accuracy", f"Held-out accuracy {held_out} {_GRADED}", panels.SHARE),
            Query(_from_status("accuracy", "set"), "{{set}}"),
        ),
        number(
            small("Held-out reward", f"Held-out mean reward {held_out}", "none"),
            Query(_from_status("eval_reward", "set"), "{{set}}"),
        ),
    )


def _vital_signs() -> tuple[panels.Number, ...]:
    small = partial(Frame, width=4, height=3, none="not reported")
    return tuple(
        number(small(title, says, unit), Query(query), steps=((None, "text"),))
        for title, says, unit, query in (
            (
                "Prompts with a gradient",
                "Share of the sampled prompts. Normal: well above 0.",
                panels.SHARE,
                f"1 - {JOB.last_known('gvm_zero_gradient_fraction')}",
            ),
            (
                "Training reward",
                "In the last scraped iteration: the estimate for all prompts under gvm_auto, "
                "and otherwise the mean of the samples. Normal: it rises.",
                "none",
                f"{JOB.last_known('gvm_reward_mean_uniform')} or on () {JOB.last_known('gvm_reward_mean')}",
            ),
            (
                "Length",
                "Mean tokens of the latest training samples. Normal: no sudden growth.",
                panels.TOKENS,
                JOB.last_ratio("gvm_response_tokens_sum", per="gvm_response_tokens_count"),
            ),
            (
                "Entropy now",
                "Nats per token. Normal: it falls slowly, and stays above 0.",
                panels.NATS,
                JOB.last_known("gvm_entropy_nats"),
            ),
        )
    )


def _outcomes() -> tuple[panels.Lines, ...]:
    return (
        lines(
            Frame(
                "Accuracy by set",
                "Held-out accuracy at each evaluation. Normal: it rises and then stays. If it falls while the "
                f"training reward still rises, the model is memorising the training prompts. {_GRADED}",
                panels.SHARE,
                none="no evaluation yet, or a graded reward",
            ),
            Query(JOB.newest("gvm_accuracy", "set"), "{{set}}"),
            Query(JOB.newest("gvm_pass_at", "set", "k"), "{{set}} pass@{{k}}"),
            Query(JOB.newest("gvm_job_accuracy"), _IN_STATUS),
            Query(JOB.newest("gvm_sft_accuracy", "when"), "first set, {{when}} SFT"),
            low=0,
            high=1,
        ),
        lines(
            Frame(
                "Held-out reward by set",
                "Mean reward at each evaluation, and the ends of its 95 % interval. Normal: it rises and then stays.",
                "none",
                none="no evaluation yet",
            ),
            Query(JOB.newest("gvm_eval_reward", "set"), "{{set}}"),
            Query(JOB.newest("gvm_eval_reward_bound", "set", "bound"), "{{set}}, {{bound}}"),
            Query(JOB.newest("gvm_job_eval_reward"), _IN_STATUS),
        ),
        lines(
            Frame(
                "Mean reward",
                "Of judged training samples. Under gvm_auto, watch the estimate for all prompts. "
                "Normal: it rises. The samples' mean and their accepted share need not, because they depend on which "
                "prompts are sampled. The share is only shown where it differs from the mean.",
                "none",
            ),
            Query(JOB.newest("gvm_reward_mean_uniform"), "all prompts (estimate)"),
            Query(JOB.newest("gvm_reward_mean"), "sampled prompts"),
            Query(f"{JOB.newest('gvm_accept_rate')} != {JOB.newest('gvm_reward_mean')}", "accepted share"),
        ),
    )


def _responses() -> tuple[panels.Lines, ...]:
    return (
        lines(
            Frame(
                "Response length",
                "Mean tokens of a training sample. Normal: no drift towards maxResponseTokens.",
                panels.TOKENS,
                width=6,
            ),
            Query(JOB.iteration_mean("gvm_response_tokens"), "mean"),
            low=0,
        ),
        lines(
            Frame(
                "Entropy",
                "Nats per token. Normal: it falls slowly. Near 0 all samples are alike, and learning ends.",
                panels.NATS,
                width=6,
            ),
            Query(_ENTROPY, "entropy"),
            Query(f"{JOB.newest('gvm_sft_loss_nats')} unless {_ENTROPY}", "SFT loss (cross-entropy)"),
            low=0,
        ),
        lines(
            Frame(
                "Prompts with a gradient over time",
                "Share of the sampled prompts that the model learned from: it includes the useful groups, whose "
                "rewards differ by more than a small term. Normal: well above 0, until most prompts are solved.",
                panels.SHARE,
                width=6,
            ),
            Query(f"1 - {JOB.newest('gvm_zero_gradient_fraction')}", "with a gradient"),
            Query(  # only for groups: a single sample of a solved prompt has a gradient too, but teaches little
                f"(1 - {JOB.newest('gvm_zero_gradient_fraction_uniform')}) and {JOB.newest('gvm_useful_fraction')}",
                "with a gradient, if random (estimate)",
            ),
            Query(JOB.newest("gvm_useful_fraction"), "useful groups"),
            Query(JOB.newest("gvm_useful_fraction_uniform"), "useful, if random (estimate)"),
            low=0,
            high=1,
        ),
        lines(
            Frame(
                "Truncated responses",
                "Share of samples cut off at maxResponseTokens. They are judged as they are and mostly rejected. "
                "Normal: a few per cent.",
                panels.SHARE,
                width=6,
            ),
            Query(JOB.newest("gvm_truncated_fraction"), "truncated"),
            low=0,
        ),
    )


def _updates() -> tuple[panels.Lines, ...]:
    return (
        lines(
            Frame(
                "Loss",
                "Mean loss of the last iteration's updates. Its level says little; look for jumps. A gap means NaN or "
                "infinity, which fires an alert.",
                "none",
            ),
            Query(JOB.newest("gvm_loss"), "loss"),
        ),
        lines(
            Frame(
                "Gradient norm",
                "L2 norm before clipping, averaged over the updates; learner.maxGradNorm is the limit after clipping. "
                "Normal: no trend. Updates are skipped if their loss or gradient is NaN or infinite. Normal: none.",
                "none",
            ),
            Query(JOB.newest("gvm_grad_norm"), "norm"),
            Query(JOB.peak("gvm_updates_skipped"), "updates skipped"),
            low=0,
        ),
        lines(
            Frame(
                "Learning rate",
                "Learning rate of the last update: rising during the warm-up, then constant.",
                "sci",
            ),
            Query(JOB.newest("gvm_learning_rate"), "learning rate"),
            low=0,
        ),
    )


def _off_policy() -> tuple[panels.Lines, ...]:
    return (
        lines(
            Frame(
                "KL divergence",
                "Nats per token: how far the policy was from the one that sampled when it trained, and how far it is "
                "from the reference (measured if klCoefficient is above 0). Normal: the first is below 0.1. It is "
                "absent with one update per iteration on fresh samples, where it is only rounding noise.",
                panels.NATS,
                none="not measured",
                width=5,
            ),
            Query(_KL, "to old policy"),
            # Stored series may have 0 where it was not measured.
            Query(f"{JOB.newest('gvm_reference_kl_nats')} != 0", "to reference"),
            Query(JOB.newest("gvm_teacher_kl_nats"), "to teacher"),
        ),
        lines(
            Frame(
                "Clipped tokens",
                "Share of tokens whose importance ratio was clipped. Normal: below 10 %. If it is higher, lower the "
                "number of updates or the learning rate. The other lines compare learner and servers: tokens above "
                "importanceCap, and the distance of the mean weight from 1. Normal: both near 0. Masked responses were "
                "further off policy than maskMismatchAbove.",
                panels.SHARE,
                width=5,
            ),
            Query(JOB.newest("gvm_clip_fraction"), "clipped"),
            Query(JOB.newest("gvm_importance_truncated_fraction"), "above importanceCap"),
            Query(f"abs({JOB.newest('gvm_importance_weight')} - 1)", "mean importance weight from 1"),
            Query(JOB.newest("gvm_masked_fraction"), "responses masked"),
            low=0,
        ),
        lines(
            Frame(
                "Replayed responses",
                "Stored accepted responses that the last iteration trained on, and how many are stored. They keep the "
                "model from forgetting solved prompts. Normal: above 0 for gvm with raft or raftpp. If there are few, "
                "prompts were rarely solved within replay.maxAge.",
                "none",
                none="no replay",
                width=5,
            ),
            Query(JOB.newest("gvm_replayed_responses"), "trained on"),
            Query(JOB.newest("gvm_replay_stored_responses"), "stored"),
            low=0,
        ),
        lines(
            Frame(
                "Age of responses",
                "In iterations, when they are trained on. Replayed: mean age; normal is far below replay.maxAge. "
                "New: at most algorithm.maxStaleness. The mean age of their tokens is in updates.",
                "none",
                width=5,
            ),
            Query(JOB.newest("gvm_replay_age_iterations"), "replayed"),
            Query(JOB.newest("gvm_sample_staleness_iterations"), "fresh"),
            Query(JOB.newest("gvm_token_age_steps"), "fresh tokens, in updates"),
            low=0,
        ),
    )
