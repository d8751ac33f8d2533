"""Panels with an overview, and on learning."""

from functools import partial

from tools.dashboards import panels
from tools.dashboards.boards import Row
from tools.dashboards.panels import PHASE_COLORS, Frame, Query, lines, number, word
from tools.dashboards.promql import ONE_JOB as JOB
from tools.dashboards.promql import WINDOW

_ITERATIONS_LEFT = f"({JOB.newest('gvm_max_iterations')} - {JOB.newest('gvm_iteration')})"
_REWARD, _LENGTH = JOB.newest("gvm_reward_mean"), JOB.mean("gvm_response_tokens")
_ENTROPY, _KL = JOB.newest("gvm_entropy_nats"), JOB.newest("gvm_policy_kl_nats")
_QUANTILES = ((0.5, "p50"), (0.9, "p90"), (0.99, "p99"))


def glance() -> Row:
    """The first row."""
    return Row("At a glance", (_phase(), _stage(), *_standing()))


def convergence() -> Row:
    """The row on accuracy and the updates."""
    return Row("Learning", (*_outcomes(), *_updates()))


def _phase() -> panels.Number:
    told = f"{JOB.newest('gvm_job_phase', 'phase')} == 1"
    seen = f'label_replace(0 * {JOB.newest("gvm_iteration")} + 1, "phase", "Running", "", "")'
    says = (
        "The job's phase according to the operator. Without an operator (a run on one machine) it is Running while "
        "the learner is scraped. Normal: Running or Succeeded."
    )
    frame = Frame("Phase", says, "none", width=3, height=4, none="finished, or not scraped")
    return word(frame, Query(f"({told}) or on () {seen}", "{{phase}}"), colors=PHASE_COLORS)


def _stage() -> panels.Number:
    says = (
        "Current stage of the training loop: plan, main, score, train, sync, evaluate, records, checkpoint, and with "
        "schedule two_stage pilot and grad_norms. The row “Time” shows how they alternate."
    )
    frame = Frame("Stage", says, "none", width=3, height=4, none="none now")
    return word(frame, Query(f"{JOB.newest('gvm_stage', 'stage')} == 1", "{{stage}}"), colors={})


def _standing() -> tuple[panels.Number, ...]:
    left = f"{_ITERATIONS_LEFT} * max(avg_over_time({JOB.of('gvm_iteration_seconds')}[{WINDOW}]))"
    small = partial(Frame, width=3, height=4)
    return (
        number(
            small("Iteration", "Completed iterations, and the total.", "none"),
            Query(JOB.newest("gvm_iteration"), "done"),
            Query(JOB.newest("gvm_max_iterations"), "of"),
        ),
        number(
            small(
                "Time left",
                "Remaining iterations multiplied by the mean duration of recent ones. It jumps with evaluations and "
                "checkpoints, and does not include waiting for pods.",
                panels.SECONDS,
            ),
            Query(left),
        ),
        number(
            small(
                "Accuracy",
                "Held-out accuracy at the last evaluation, by set. Normal: above its initial value.",
                panels.SHARE,
                width=4,
            ),
            Query(JOB.newest("gvm_accuracy", "set"), "{{set}}"),
            steps=((None, "green"),),
        ),
        *(
            number(small(title, says, unit, width=2), Query(query), steps=((None, "text"),))
            for title, says, unit, query in (
                ("Reward", "Mean reward of the last iteration's samples. Normal: it rises.", "none", _REWARD),
                ("Length", "Mean tokens of a training sample. Normal: no sudden growth.", panels.TOKENS, _LENGTH),
                ("Entropy now", "Nats per token. Normal: it falls slowly, and stays above 0.", panels.NATS, _ENTROPY),
                ("KL", "How far the last iteration moved the policy. Normal: below 0.1.", panels.NATS, _KL),
            )
        ),
    )


def _outcomes() -> tuple[panels.Lines, ...]:
    return (
        lines(
            Frame(
                "Accuracy by set",
                "Held-out accuracy at each evaluation. Normal: it rises and then stays. If it falls while the "
                "acceptance rate still rises, the model is memorising the training prompts.",
                panels.SHARE,
                width=12,
                none="no evaluation yet",
            ),
            Query(JOB.newest("gvm_accuracy", "set"), "{{set}}"),
            Query(JOB.newest("gvm_pass_at", "set", "k"), "{{set}} pass@{{k}}"),
            low=0,
            high=1,
        ),
        lines(
            Frame(
                "Mean reward",
                "Of the judged training samples. With gvm it is lower than with uniform sampling, because hard "
                "prompts get more samples. Compare runs by accuracy instead.",
                "none",
                width=12,
            ),
            Query(_REWARD, "mean reward"),
        ),
    )


def _updates() -> tuple[panels.Lines, ...]:
    quarter = partial(Frame, width=6)
    lengths = [Query(JOB.quantile(q, "gvm_response_tokens"), name) for q, name in _QUANTILES]
    return (
        lines(
            quarter(
                "Response length",
                "Tokens per training sample; quantiles are approximate. Normal: no drift towards maxResponseTokens.",
                panels.TOKENS,
            ),
            *lengths,
            Query(_LENGTH, "mean"),
            low=0,
        ),
        lines(
            quarter(
                "Entropy",
                "Nats per token. Normal: it falls slowly. Near 0 all samples are alike, and learning ends.",
                panels.NATS,
            ),
            Query(_ENTROPY, "entropy"),
            low=0,
        ),
        lines(
            quarter(
                "KL divergence",
                "Nats per token: how far an iteration's updates moved the policy from the one that sampled, and how "
                "far it is from the reference (measured if klCoefficient is above 0). Normal: the first is below 0.1.",
                panels.NATS,
            ),
            Query(_KL, "from the sampling policy"),
            # Learners before 0.3.0 expose 0 if they do not measure it.
            Query(f"{JOB.newest('gvm_reference_kl_nats')} != 0", "from the reference"),
            Query(JOB.newest("gvm_teacher_kl_nats"), "from the teacher"),
        ),
        lines(
            quarter(
                "Acceptance rate",
                "Share of the last iteration's samples that the reward accepted as correct. Normal: it rises. Near 0 "
                "or 1 there is little to learn.",
                panels.SHARE,
            ),
            Query(JOB.newest("gvm_accept_rate"), "accepted"),
            low=0,
            high=1,
        ),
        lines(
            quarter(
                "Loss",
                "Mean loss of the last iteration's updates. Its level says little; look for jumps. A gap means NaN or "
                "infinity, which fires an alert.",
                "none",
                width=4,
            ),
            Query(JOB.newest("gvm_loss"), "loss"),
        ),
        lines(
            quarter(
                "Gradient norm",
                "L2 norm before clipping, averaged over the updates; learner.maxGradNorm is the limit after clipping. "
                "Normal: no trend. Updates are skipped if their loss or gradient is NaN or infinite. Normal: none.",
                "none",
                width=5,
            ),
            Query(JOB.newest("gvm_grad_norm"), "norm"),
            Query(JOB.newest("gvm_updates_skipped"), "updates skipped"),
            low=0,
        ),
        lines(
            quarter(
                "Clipped tokens",
                "Share of tokens whose importance ratio was clipped. Normal: below 10 %. If it is higher, lower the "
                "number of updates or the learning rate. The other lines compare learner and servers: tokens above "
                "importanceCap, and the distance of the mean weight from 1. Normal: both near 0. Masked responses were "
                "further off policy than maskMismatchAbove.",
                panels.SHARE,
            ),
            Query(JOB.newest("gvm_clip_fraction"), "clipped"),
            Query(JOB.newest("gvm_importance_truncated_fraction"), "above importanceCap"),
            Query(f"abs({JOB.newest('gvm_importance_weight')} - 1)", "mean importance weight from 1"),
            Query(JOB.newest("gvm_masked_fraction"), "responses masked"),
            low=0,
        ),
        lines(
            quarter(
                "Truncated responses",
                "Share of samples cut off at maxResponseTokens. They are judged as they are and mostly rejected. "
                "Normal: a few per cent.",
                panels.SHARE,
                width=5,
            ),
            Query(JOB.newest("gvm_truncated_fraction"), "truncated"),
            low=0,
        ),
        lines(
            quarter(
                "Learning rate",
                "Learning rate of the last update: rising during the warm-up, then constant.",
                "sci",
                width=4,
            ),
            Query(JOB.newest("gvm_learning_rate"), "learning rate"),
            low=0,
        ),
    )
