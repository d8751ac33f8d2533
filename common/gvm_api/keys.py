"""The one rule that recognises keys, tokens and passwords: by the name of their setting, or by their form. Pure."""

import json
import re
from collections.abc import Callable
from typing import Any

from pydantic.alias_generators import to_snake

HIDDEN = "(hidden)"
"""Stands for a key in everything that leaves the run directory."""

_NAME = re.compile(
    r"(key(_id)?|keys|tokens?|secrets?|passw(or)?ds?|passphrase|(^|_)pass|_pwd"
    r"|credentials?|auth|authorization|cookie|connection_string)(_?[0-9]+)?$"
    r"|(api|access|secret|private)_?(key|token)_(?!(.*_)?(file|path|dir|name|ref|url|env|var|header)$)"
)
_ORDINARY_NAME = re.compile(
    r"(^|_)((answer|column|field|label|prompt|question|reference|response|solution|sort|target|text|topology)_keys?"
    r"|(bos|eos|pad|unk|sep|cls|mask|start|end|stop|image|think|special|added|extra)_tokens?"
    r"|(max|min|num)_(.*_)?tokens)$"
)
"""Names of a row's columns and of a vocabulary's tokens, and numbers of tokens."""
_REFERENCES = (
    *("affinity", "configMap", "envFrom", "imagePullSecrets", "projected", "secret", "secretRef", "tolerations"),
    *("topologySpreadConstraints", "valueFrom"),
)
"""Kubernetes objects in which `key` and `secret` only name something."""
_VARIABLE = re.compile(r"\$[{(](\w+)[})]")
_ONLY_A_VARIABLE = re.compile(rf"([A-Za-z]{{1,10}} )?{_VARIABLE.pattern}")
_FORMS = re.compile(
    r"(?<=://)[^/\s]+(?=@)"
    r"|\b(sk-[\w-]{0,20}[A-Za-z0-9]{20}|sk-(proj|ant)-[\w-]{20}|(hf|gh[opsu]|gsk)_[A-Za-z0-9]{30}|github_pat_\w{20}"
    r"|wandb_v1_\w{20}|(AKIA|ASIA)[A-Z0-9]{16}|AIza[\w-]{35}|xox[abp]-[\w-]{10}|eyJ[\w-]{10,}\.eyJ[\w-]+\.)[\w-]*"
    r"|(?<=\bBearer )(?=[a-z]*[A-Z0-9_-])[\w.~+/=-]{8,}"
    r"|-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]+-----END [A-Z ]*PRIVATE KEY-----"
)
"""The user and password of a URL, the keys of well-known services, bearer tokens, and private keys."""
_PARAMETER = re.compile(r"(?P<start>[?&](?P<name>[\w.-]+)=)(?P<value>[^\s&#\"']+)")
_SIGNATURE = re.compile(r"(sig|signature|code)$", re.IGNORECASE)
_ASSIGNMENT = re.compile(
    r"(?P<start>(?<![\w-])(?P<name>--[\w-]+(?= )|[\w-]+(?==|\": ?\"))( |=[\"']?|\": ?\"))(?P<value>[\w.~+/=-]{8,})"
)
"""NAME=VALUE, --NAME VALUE and "NAME": "VALUE", as in a command or in JSON."""


def is_key_name(name: str) -> bool:
    """Whether a variable, an argument or a header with this name holds a key."""
    words = to_snake(name)
    return _NAME.search(words) is not None and _ORDINARY_NAME.search(words) is None


def without_keys(value: Any, field: str = "") -> Any:
    """A text or a part of a job as JSON, with `HIDDEN` for each key. `field` is its path, as in reward.arguments.a."""
    *parents, name = field.split(".")
    if any(parent in _REFERENCES for parent in parents):
        return value
    return _Search(value, lambda _: HIDDEN).replaced(value, name, is_key=any(map(is_key_name, parents)))


def keys_in(value: Any) -> list[str]:
    """The keys that `without_keys` hides."""
    found: list[str] = []

    def note(key: str) -> str:
        found.append(key)
        return HIDDEN

    _Search(value, note).replaced(value, "")
    return found


def has_hidden_key(value: Any) -> bool:
    """Whether a key has been hidden in JSON. The word alone in a sentence does not count."""
    return any(form in json.dumps(value) for form in (f'"{HIDDEN}"', f"={HIDDEN}", f"?{HIDDEN}", f"{HIDDEN}@"))


class _Search:
    def __init__(self, whole: Any, replace: Callable[[str], str]) -> None:
        self._replace = replace
        self._sent = set(_header_variables(whole))

    def replaced(self, value: Any, name: str, *, is_key: bool = False) -> Any:
        if name in _REFERENCES and isinstance(value, dict | list):
            return value
        is_key = is_key or is_key_name(name) or name in self._sent
        if isinstance(value, dict):
            # A variable or a header in a list is {name: …, value: …}.
            names = {"value": value["name"]} if isinstance(value.get("name"), str) else {}
            return {
                field: self.replaced(item, names.get(field, str(field)), is_key=is_key) for field, item in value.items()
            }
        if isinstance(value, list):
            options = [item if isinstance(item, str) and re.fullmatch(r"--[\w-]+", item) else "" for item in value]
            return [self.replaced(item, name, is_key=is_key) for item, name in zip(value, ["", *options], strict=False)]
        if not isinstance(value, str) or not value or _ONLY_A_VARIABLE.fullmatch(value):
            return value
        return self._replace(value) if is_key else self._in_text(value)

    def _in_text(self, text: str) -> str:
        def parameter(match: re.Match[str]) -> str:
            is_key = is_key_name(match["name"]) or _SIGNATURE.search(match["name"])
            return match["start"] + self._replace(match["value"]) if is_key else match[0]

        def assignment(match: re.Match[str]) -> str:
            is_key = is_key_name(match["name"]) and match["name"] not in ("key", "token")  # as in sort(key=…)
            return match["start"] + self._replace(match["value"]) if is_key else match[0]

        text = _FORMS.sub(lambda match: self._replace(match[0]), text)
        return _ASSIGNMENT.sub(assignment, _PARAMETER.sub(parameter, text))


def _header_variables(value: Any) -> list[str]:
    """The variables that are sent in headers, which hold keys whatever their names."""
    if isinstance(value, dict):
        return [*_VARIABLE.findall(str(value.get("headers"))), *_header_variables(list(value.values()))]
    return [name for item in value for name in _header_variables(item)] if isinstance(value, list) else []
