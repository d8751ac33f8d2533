"""Hides whatever may be a key in the copies of a job, and tells whether a copy can stand for a value. Pure.

Values are JSON. A `field` is a path in the job such as spec.reward.parts.judge.url, with a list's entries by name.
"""

import hashlib
import json
import re
from collections.abc import Callable, Iterator
from pathlib import PurePosixPath
from typing import Any

from gvm_api.keys import HIDDEN, is_key_name, slow_digest, without_keys, without_known_keys

_REWARD = r"spec\.reward(\.parts\.[^.]+)?"
_ARGUMENT = re.compile(rf"{_REWARD}\.arguments\.")
_HEADER = re.compile(rf"{_REWARD}\.headers\.")
_VARIABLE_OR_COMMAND = re.compile(
    r"spec\.\w+\.(podTemplate\..+\.)?(env|httpHeaders)(\..+)?\.value|spec\.\w+\.podTemplate\..+\.(command|args)"
    r"|metadata\.annotations\.kubectl.+"
)
_REFERENCE = re.compile(
    r"\.(affinity|configMap|envFrom|imagePullSecrets|projected|secret|secretRef|tolerations|topologySpreadConstraints"
    r"|valueFrom)(\.|$)"
)
"""Kubernetes objects in which `key` and `secret` only name something."""
_ONLY_A_VARIABLE = re.compile(r"((Basic|Bearer|Token) )?\$\{\w+\}")
_QUERY = re.compile(r"^(\w+://[^\s?]*\?)\S+$")
_WITH_DIGEST = re.compile(r"\(hidden-(?P<salt>[0-9a-f]{8})-(?P<digest>[0-9a-f]{12})\)")
_WITHOUT_DIGEST = re.compile(r"""^\(hidden\)$|([=?"']|Bearer |--[\w-]+ )\(hidden\)|\(hidden\)@""")
"""The word alone in a sentence does not count."""


def is_argument(field: str) -> bool:
    """Whether the field is an argument of the user's code, or a part of one."""
    return _ARGUMENT.match(field) is not None


def public(value: Any, field: str = "", *, salt: str | None = None) -> Any:
    """A job or one of its fields without variables' values, commands, texts among arguments, and other possible keys.

    With a salt, hidden settings get a digest for `may_be_same`. Variables, headers and commands may change, so they
    need none.
    """
    if _VARIABLE_OR_COMMAND.fullmatch(field) or _HEADER.match(field):
        return _with_texts(value, lambda text: text if _ONLY_A_VARIABLE.fullmatch(text) else HIDDEN)
    if is_argument(field):
        shown = _with_texts(value, lambda text: text if _WITH_DIGEST.fullmatch(text) else HIDDEN)
    elif isinstance(value, dict):
        return {name: public(item, f"{field}.{name}".lstrip("."), salt=salt) for name, item in value.items()}
    elif isinstance(value, list) and all(isinstance(entry, dict) for entry in value):
        return [public(each, f"{field}.{each['name']}" if "name" in each else field, salt=salt) for each in value]
    else:
        shown = _with_texts(value, lambda text: _without_keys(text, field))
    if salt is None:
        return _with_texts(shown, lambda text: _WITH_DIGEST.sub(HIDDEN, text))
    if is_hidden(value):
        return shown if is_argument(field) else value
    if shown == value:
        return value
    return _with_texts(shown, lambda text: text.replace(HIDDEN, f"(hidden-{salt}-{_digest(value, salt)})"))


def _without_keys(text: str, field: str) -> str:
    name = field.rpartition(".")[2]
    if is_key_name(name) and not _REFERENCE.search(field):
        return HIDDEN
    return without_keys(_QUERY.sub(rf"\1{HIDDEN}", text) if name in ("url", "path") else text)


def salt_of(spec: dict[str, Any]) -> str:
    """The same for runs of one task, so that their copies can be compared."""
    reward, file = spec.get("reward", {}), PurePosixPath(spec.get("dataset", {}).get("path", "")).name
    task = [file, *(judge.get("function") for judge in (reward, *reward.get("parts", ())))]
    return hashlib.sha256(json.dumps(task).encode()).hexdigest()[:8]


def _digest(value: Any, salt: str) -> str:
    return slow_digest(json.dumps(list(texts_in(_with_texts(value, without_known_keys)))), salt)


def is_hidden(value: Any) -> bool:
    """Whether `public` has hidden something in this value."""
    return any(_WITH_DIGEST.search(text) or _WITHOUT_DIGEST.search(text) for text in texts_in(value))


def may_be_same(first: Any, second: Any) -> bool:
    """Whether two values of a setting only differ in known keys, or in what a copy hides.

    A digest decides about hidden text. Without one, any text may have stood there.
    """
    if not (is_hidden(first) or is_hidden(second)):
        return bool(_with_texts(first, without_known_keys) == _with_texts(second, without_known_keys))
    if not _fits(first, second):
        return False
    marks = [_WITH_DIGEST.search("\n".join(texts_in(value))) for value in (first, second)]
    if marks[0] and marks[1]:
        return marks[0]["salt"] != marks[1]["salt"] or marks[0]["digest"] == marks[1]["digest"]
    mark, other = (marks[0], second) if marks[0] else (marks[1], first)
    return mark is None or is_hidden(other) or mark["digest"] == _digest(other, mark["salt"])


def _fits(first: Any, second: Any) -> bool:
    """Whether the values agree in all that both show."""
    if isinstance(first, dict) and isinstance(second, dict):
        return first.keys() == second.keys() and all(_fits(item, second[name]) for name, item in first.items())
    if isinstance(first, list) and isinstance(second, list):
        return len(first) == len(second) and all(map(_fits, first, second, strict=True))
    if isinstance(first, str) and isinstance(second, str):
        return bool(_match(first, second) or _match(second, first))
    return bool(first == second)


def _match(copy: str, text: str) -> re.Match[str] | None:
    """Its groups are what the copy hides of the text."""
    pattern = "(.+)".join(map(re.escape, _WITH_DIGEST.sub(HIDDEN, copy).split(HIDDEN)))
    return re.fullmatch(pattern, text, re.DOTALL)


def keys_in(value: Any) -> list[str]:
    """The texts that `public` hides."""
    matches = map(_match, texts_in(public(value)), texts_in(value), strict=True)
    return [key for match in matches if match for key in match.groups()]


def texts_in(value: Any) -> Iterator[str]:
    """All strings that are not names of an object's entries, in the order of those names."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for item in value if isinstance(value, list) else (value[name] for name in sorted(value, key=str)):
            yield from texts_in(item)


def _with_texts(value: Any, change: Callable[[str], str]) -> Any:
    if isinstance(value, dict):
        return {name: _with_texts(item, change) for name, item in value.items()}
    if isinstance(value, list):
        return [_with_texts(item, change) for item in value]
    return change(value) if isinstance(value, str) and value else value
