"""Rules for `reward` and `environment`. Messages leave out addresses and headers, which may contain keys."""

import re

from gvm_api.rule import Expression, Rule, equals, filled, has, matches
from gvm_api.spec.rules.data import no_escapes, unique_names

IS_ADDRESS = matches(
    "url",
    r"^https?://([^\s/@?#:\[\]]+|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?([/?]\S*)?\Z",
    in_cel="^https?://[^ /@?#]+([/?][^ ]*)?$",
)
_VARIABLE = "[$][{][A-Za-z_][A-Za-z0-9_]*[}]"
_HEADERS_HAVE_VARIABLES = Expression(
    lambda judge: all(
        re.fullmatch("[A-Za-z0-9_-]+", name) and re.fullmatch(f"[ -~]*{_VARIABLE}[ -~]*", text)
        for name, text in judge.headers.items()
    ),
    f"self.headers.all(name, self.headers[name].matches('{_VARIABLE}'))",
)


def names_function(path: str) -> Expression:
    """Whether a field has the form package.module:function."""
    return matches(path, r"^[\w.]+:\w+\Z", in_cel=r"^[\p{L}\p{N}_.]+:[\p{L}\p{N}_]+$")


def _is_type(*types: str) -> Expression:
    """Whether a judge has one of these types. Not for math, because the API server gives list entries no defaults."""
    return has("type") & equals("type", *types)


_TAKES_GROUPS = has("scope") & equals("scope", "group")
JUDGE: tuple[Rule, ...] = (
    *(
        Rule(_is_type(kind) & ~has(field), "type", f"{kind} needs `{field}`", f"add {field}: {example}")
        for kind, field, example in (
            ("regex", "pattern", "'...{answer}...'"),
            ("python", "function", "package.module:function"),
            ("http", "url", "http://judge:8000/score"),
        )
    ),
    Rule(
        has("pattern") & _is_type("python", "http", "environment"),
        "pattern",
        "<pattern!r> is not used by type <type|python, http or environment>",
        "remove it",
    ),
    Rule(
        has("function") & ~_is_type("python"),
        "function",
        "<function!r> is only used by type python",
        "remove it, or set type: python",
    ),
    Rule(
        has("function") & ~names_function("function"),
        "function",
        "<function!r> is not a function's name",
        "write package.module:function",
    ),
    Rule(
        _TAKES_GROUPS & ~_is_type("python"),
        "scope",
        "group only works with type python",
        "move it next to a `function`, or remove it",
    ),
    Rule(
        _TAKES_GROUPS & has("signature") & equals("signature", "plain", "verl"),
        "scope",
        "group passes lists, but signature <signature|plain or verl> takes one response",
        "remove signature, and write f(completions, **kwargs) as for TRL",
    ),
    Rule(
        (has("url") | filled("headers")) & ~_is_type("http"),
        "url",
        "and headers are only used by type http",
        "remove them, or set type: http",
    ),
    Rule(
        has("url") & ~IS_ADDRESS,
        "url",
        "is not an address, or has a password",
        "write http://HOST:PORT/PATH, with keys in headers",
    ),
    Rule(
        has("headers") & ~_HEADERS_HAVE_VARIABLES,
        "headers",
        "need a variable in each value, because a job is no place for keys",
        "write Authorization: 'Bearer ${JUDGE_KEY}', and set JUDGE_KEY in learner.env",
    ),
    no_escapes("pattern"),
)

_NAMES_A_PART = Expression(
    lambda reward: any(part.name == reward.accept_by for part in reward.parts),
    "self.parts.exists(part, part.name == self.acceptBy)",
)
REWARD = (
    *JUDGE,
    Rule(
        filled("parts") & (~equals("type", "math") | has("pattern")),
        "parts",
        "replace type and its settings",
        "move them into a part",
    ),
    unique_names("parts", "part"),
    Rule(
        Expression(lambda reward: len(reward.parts) > 1, "has(self.parts) && size(self.parts) > 1") & ~has("acceptBy"),
        "parts",
        "need acceptBy, the part that says if an answer is correct",
        "add acceptBy: <first|NAME>",
        {"first": lambda reward: reward.parts[0].name},
    ),
    Rule(has("acceptBy") & ~filled("parts"), "acceptBy", "<acceptBy!r> is not the name of a part", "remove it"),
    Rule(
        has("acceptBy") & filled("parts") & ~_NAMES_A_PART,
        "acceptBy",
        "<acceptBy!r> is not the name of a part",
        "write one of <names|their names>",
        {"names": lambda reward: ", ".join(part.name for part in reward.parts)},
    ),
)

_HAS_TOOLS = has("class") | filled("tools")
ENVIRONMENT = (
    Rule(~has("agent") & ~_HAS_TOOLS, "", "needs `tools`, `class` or `agent`", "add tools: [package.module:function]"),
    Rule(has("agent") & _HAS_TOOLS, "agent", "<agent!r> calls its own tools", "remove `tools` and `class`, or `agent`"),
)
