"""Rules for `dataset`, `evaluation` and `sft`."""

from typing import Any

from gvm_api.rule import Expression, Rule, equals, filled, has, matches, number, stated, value
from gvm_api.spec.values import first_duplicate


def no_escapes(field: str) -> Rule:
    r"""A rule against control characters, such as the one that YAML makes of \boxed in double quotes."""
    return Rule(
        has(field) & matches(field, r"[\x00-\x08\x0b\x0c\x0e-\x1f]"),
        field,
        "contains the control character <match!r|of an escape>",
        "use single quotes for text with \\",
    )


def unique_names(field: str, entry: str) -> Rule:
    """No two entries of a list have the same name."""
    is_repeated = Expression(
        lambda part: first_duplicate([member.name for member in getattr(part, field)]),
        f"has(self.{field}) && !self.{field}.all(a, self.{field}.exists_one(b, a.name == b.name))",
    )
    return Rule(is_repeated, field, "name <match!r> is used twice", f"give each {entry} a different name")


TEMPLATES = (
    Rule(
        has("promptTemplate") & ~matches("promptTemplate", "[{][^{}]+[}]"),
        "promptTemplate",
        "contains no column",
        "write {prompt} where the question should go",
    ),
    no_escapes("systemPrompt"),
    no_escapes("promptTemplate"),
)

DATASET = (
    *TEMPLATES,
    Rule(~filled("path") & ~filled("sources"), "path", "is missing", "add it, or sources"),
    Rule(
        filled("path") & filled("sources"),
        "path",
        "<path!r> is not used next to sources",
        "remove it, or make it one of them",
    ),
    unique_names("sources", "source"),
)

EVALUATION_DATASET = (
    Rule(
        has("samples") & (number("samples") > 1) & ~(has("temperature") & (number("temperature") > 0)),
        "samples",
        "<samples> at temperature 0 would all be the same",
        "set a temperature above 0, or samples: 1",
    ),
    Rule(
        Expression(
            lambda data: max((k for k in data.pass_at if k > data.samples), default=0),
            "has(self.passAt) && self.passAt.exists(k, k > (has(self.samples) ? self.samples : 1))",
        ),
        "passAt",
        "<match> is more than samples <samples>",
        "raise samples to <match|that> or more",
    ),
)

STOP = (
    Rule(
        ~(has("atAccuracy") | has("atReward") | has("patience")),
        "",
        "needs atAccuracy, atReward or patience",
        "add one of them",
    ),
)

_BY_REWARD = stated("metric") & equals("metric", "reward")
_BY_ACCURACY = stated("metric") & equals("metric", "accuracy")
EVALUATION = (
    Rule(has("stop") & stated("datasets") & ~filled("datasets"), "stop", "needs a score", "add a set to datasets"),
    Rule(
        has("stop")
        & (_BY_REWARD & has("stop.atAccuracy") | (_BY_ACCURACY | has("stop.atAccuracy")) & has("stop.atReward")),
        "stop",
        "has a target for another metric",
        "use atAccuracy with metric: accuracy, and atReward with metric: reward",
    ),
)


def _names_exist(sets: str, field: str, targets: str, *, is_list: bool) -> Rule:
    """The entries of `sets` refer in `field` to entries of `targets`, and to each only once."""

    def names(spec: Any) -> list[str]:
        return [entry.name for entry in value(targets).evaluate(spec)]

    def wrong(spec: Any) -> list[tuple[str, str]]:
        references = [
            getattr(data, field) if is_list else [getattr(data, field)] for data in value(sets).evaluate(spec)
        ]
        return [
            (f"[{index}]", name)
            for index, chosen in enumerate(references)
            for name in chosen
            if name not in (None, *names(spec)) or chosen.count(name) > 1
        ]

    is_known = f"(has(self.{targets}) && self.{targets}.exists(e, e.name == {'name' if is_list else f's.{field}'}))"
    cel = f"s.{field}.all(name, {is_known})" if is_list else is_known
    return Rule(
        Expression(wrong, f"has(self.{sets}) && self.{sets}.exists(s, has(s.{field}) && !{cel})"),
        f"{sets}<index>.{field}",
        f"<name!r> is not one of {targets}{', or is repeated' if is_list else ''}",
        "<fix|write names from there>",
        {
            "index": lambda spec: wrong(spec)[0][0],
            "name": lambda spec: wrong(spec)[0][1],
            "fix": lambda spec: (
                f"choose from {', '.join(names(spec))}" if names(spec) else f"add {targets}, or remove it"
            ),
        },
    )


_HAS_COLUMN = "has({0}.imageField) && {0}.imageField != ''"
_HAS_IMAGES = Expression(
    lambda spec: spec.has_images,
    f"({_HAS_COLUMN.format('self.dataset')} "
    f"|| has(self.dataset.sources) && self.dataset.sources.exists(s, {_HAS_COLUMN.format('s')}) "
    f"|| has(self.evaluation.datasets) && self.evaluation.datasets.exists(d, {_HAS_COLUMN.format('d')}) "
    "|| has(self.dataset.maxImagePixels) "
    f"|| {filled('dataset.imageHosts').cel})",
)


def text_only(section: str) -> Rule:
    """The rule that a job with this section has no images."""
    fix = "remove it, or imageField and the fields for it"
    return Rule(has(section) & _HAS_IMAGES, section, "does not work with images", fix)


_HAS_SFT_DATASET = has("sft") & has("sft.dataset")
_SOURCES_DIFFER = Expression(
    lambda spec: any(s.system_prompt is not None or s.prompt_template or s.rewards for s in spec.dataset.sources),
    "has(self.dataset.sources) && self.dataset.sources.exists(s, has(s.systemPrompt) || has(s.promptTemplate) "
    "|| has(s.rewards) && size(s.rewards) > 0)",
)

ACROSS_SECTIONS = (
    _names_exist("dataset.sources", "rewards", "reward.parts", is_list=True),
    _names_exist("evaluation.datasets", "rewards", "reward.parts", is_list=True),
    _names_exist("evaluation.datasets", "source", "dataset.sources", is_list=False),
    Rule(
        has("evaluation.stop") & ~value("storage.keepBest"),
        "evaluation.stop",
        "names the best checkpoint, which is not kept",
        "set storage.keepBest: true",
    ),
    text_only("environment"),
    text_only("sft"),
    Rule(_HAS_SFT_DATASET & filled("sft.dataset.imageField"), "sft", "does not work with images", "remove imageField"),
    Rule(
        has("algorithm.maxIterations") & equals("algorithm.maxIterations", 0) & ~has("sft"),
        "algorithm.maxIterations",
        "0 trains nothing",
        "raise it, or add sft",
    ),
    Rule(
        _HAS_SFT_DATASET & _SOURCES_DIFFER,
        "sft.dataset",
        "does not work with dataset.sources that have their own templates or rewards",
        "remove it, and give the sources a column of responses",
    ),
)
