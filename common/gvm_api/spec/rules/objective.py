"""Rules for `algorithm`: its loss, baseline, advantage and teacher."""

from gvm_api.rule import Rule, equals, has, number, value
from gvm_api.spec.rules.data import text_only
from gvm_api.spec.rules.rewards import IS_ADDRESS, names_function
from gvm_api.spec.values import LOSSES, WITH_BASELINES

_IS_RAFT = equals("name", "raft", "raftpp")
_FITS_BASELINE = ~equals("baseline", "group")

ALGORITHM = (
    Rule(
        has("promptsPerIteration") & (number("updatesPerIteration") > number("promptsPerIteration")),
        "updatesPerIteration",
        "<updatesPerIteration> exceeds promptsPerIteration <promptsPerIteration>",
        "lower it, so that every update gets at least one prompt",
    ),
    Rule(
        (number("importanceCap") > 0) & (number("importanceCap") < 1),
        "importanceCap",
        "<importanceCap|below 1> would reduce the weight of every token",
        "set it to 1 or more, or to 0 to turn it off",
    ),
    Rule(
        (number("maxStaleness") > 0)
        & ~(number("importanceCap") > 0)
        & (equals("name", "raft") | equals("oldLogprobs", "learner")),
        "maxStaleness",
        "<maxStaleness|above 0> trains on samples from an older policy, which nothing corrects for with importanceCap "
        "0 and name raft or oldLogprobs learner",
        "set importanceCap: 2",
    ),
    Rule(
        ~equals("loss", *LOSSES) & ~names_function("loss"),
        "loss",
        "<loss!r> is not a function's name",
        f"write {', '.join(LOSSES)} or package.module:function",
    ),
    Rule(
        has("advantage") & ~names_function("advantage"),
        "advantage",
        "<advantage!r> is not a function's name",
        "write package.module:function",
    ),
    Rule(
        equals("loss", "gspo", "cispo", "dppo") & equals("name", "raft"),
        "loss",
        "<loss|gspo, cispo or dppo> limits an importance ratio, but name raft has none",
        "set name: raftpp, or remove loss",
    ),
    Rule(
        equals("loss", "gspo") & equals("oldLogprobs", "rollout"),
        "loss",
        "gspo does not work with oldLogprobs rollout, because the difference between server and learner would fill its "
        "narrow bounds",
        "set oldLogprobs: learner",
    ),
    Rule(
        _FITS_BASELINE & ~equals("name", *WITH_BASELINES),
        "baseline",
        f"weighted is for {', '.join(WITH_BASELINES)}, not for name <name|raft, raftpp or maxrl>",
        "set name: grpo, or remove baseline",
    ),
    *(
        Rule(
            _FITS_BASELINE & is_set,
            "baseline",
            f"weighted is biased with {setting}, because a baseline does not cancel out if a "
            "response's weight depends on its length",
            f"set {fix}, or baseline: group",
        )
        for is_set, setting, fix in (
            (
                ~equals("weights", "prompt_mean"),
                "weights <weights|sequence_mean or token_mean>",
                "weights: prompt_mean",
            ),
            (equals("loss", "gspo"), "loss gspo", "loss: clip"),
            (value("maskTruncated"), "maskTruncated true", "maskTruncated: false"),
        )
    ),
    Rule(
        ~has("teacher") & has("rewardWeight") & ~equals("rewardWeight", 1.0),
        "rewardWeight",
        "<rewardWeight> needs a teacher",
        "add teacher, or remove it",
    ),
    Rule(
        has("teacher") & _IS_RAFT & ~(has("rewardWeight") & equals("rewardWeight", 0.0)),
        "teacher",
        "scores all responses, but name <name|raft or raftpp> only trains on accepted ones",
        "set name: grpo, or rewardWeight: 0",
    ),
    Rule(
        has("teacher") & _FITS_BASELINE,
        "teacher",
        "does not work with baseline weighted",
        "remove baseline",
    ),
    Rule(
        has("teacher") & has("replay.responsesPerIteration") & (number("replay.responsesPerIteration") > 0),
        "teacher",
        "scores the policy's new responses, but replay.responsesPerIteration is <replay.responsesPerIteration|above 0>",
        "remove that",
    ),
    Rule(
        has("advantage") & (_IS_RAFT | _FITS_BASELINE),
        "advantage",
        "compares all samples of a prompt, which raft, raftpp and baseline weighted do not",
        "set name: grpo, and remove baseline",
    ),
)

TEACHER_SOURCE = (
    Rule(
        ~has("path").differs(has("url")),
        "path",
        "or url is needed, and not both",
        "write path: org/name, or url: http://HOST:PORT",
    ),
    Rule(
        has("url") & ~IS_ADDRESS,
        "url",
        "is not an address, or has a password",
        "write http://HOST:PORT, with a key in TEACHER_API_KEY",
    ),
)

ACROSS_SECTIONS = (
    text_only("algorithm.teacher"),
    Rule(
        has("algorithm.teacher") & has("algorithm.teacher.url") & ~equals("rollout.temperature", 1.0),
        "algorithm.teacher.url",
        "scores at temperature 1, but rollout.temperature is <rollout.temperature|different>",
        "set it to 1, or use teacher.path",
    ),
)
