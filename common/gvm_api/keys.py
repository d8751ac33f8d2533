"""Recognises keys, tokens and passwords in text. Pure.

A key is *known* by its form. A name only suggests one, which is enough to hide a text, and for nothing else.
"""

import hashlib
import re
from functools import lru_cache

from pydantic.alias_generators import to_snake

HIDDEN = "(hidden)"
"""Stands for a possible key in everything that leaves the run directory."""
SHORTEST_KEY = 8
"""Characters. A shorter value, such as "true", is not searched for, because it occurs in ordinary text."""

_OF_SERVICE = (
    r"(sk-[\w-]{0,20}[A-Za-z0-9]{20}|sk-(proj|ant)-[\w-]{20}|(hf|gh[opsu]|gsk)_[A-Za-z0-9]{30}|github_pat_\w{20}"
    r"|wandb_v1_\w{20}|(AKIA|ASIA)[A-Z0-9]{16}|AIza[\w-]{35}|xox[abp]-[\w-]{10}|eyJ[\w-]{10,}\.eyJ[\w-]+\.)[\w-]*"
)
_KNOWN = re.compile(
    r"(?P<start>://[^/\s:@]*:)(?P<password>[^/\s]+)(?=@)"
    rf"|\b{_OF_SERVICE}"
    r"|-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]+-----END [A-Z ]*PRIVATE KEY-----"
)
"""The password of a URL, the keys of well-known services, and private keys."""
_JOINED = re.compile(rf"(?<=_){_OF_SERVICE}")
_NAME = re.compile(
    r"(key(_id)?|keys|tokens?|secrets?|passw(or)?ds?|passphrase|(^|_)pass|_pwd|_pat|credentials?|auth|authorization|cookie"
    r"|connection_string)(_?[0-9]+$|$|_(?!(.*_)?(ids?|file|path|dir|name|ref|url|env|var|header)$))"
)
_ORDINARY_NAME = re.compile(
    r"(^|_)((answer|column|field|label|prompt|question|reference|response|solution|sort|target|text|topology)_keys?"
    r"|(bos|eos|pad|unk|sep|cls|mask|start|end|stop|image|think|special|added|extra)_tokens?"
    r"|(max|min|num)_(.*_)?tokens)$"
)
"""Names of a row's columns and of a vocabulary's tokens, and numbers of tokens."""
_CREDENTIALS = re.compile(r"(?<=://)[^/\s]+(?=@)|(?<=\bBearer )(?=[a-z]*[A-Z0-9_-])[\w.~+/=-]{8,}")
_PARAMETER = re.compile(r"[?&](?P<name>[\w.-]+)=(?P<value>[^\s&#\"']+)")
_SIGNATURE = re.compile(r"(sig|signature|code)$", re.IGNORECASE)
_ASSIGNMENT = re.compile(
    r"(?<![\w-])(?P<name>--[\w-]+(?= )|[\w-]+(?==|\": ?\"))( |=[\"']?|\": ?\")(?P<value>[^\s&\"']{8,})"
)
"""NAME=VALUE, --NAME VALUE and "NAME": "VALUE", as in a command or in JSON."""


@lru_cache(maxsize=1024)  # asked for each episode
def known_keys(text: str) -> tuple[str, ...]:
    """The parts of a text whose form shows that they are keys."""
    return tuple(match["password"] or match[0] for match in _KNOWN.finditer(text))


def without_known_keys(text: str, mask: str = HIDDEN) -> str:
    """The text with `mask` for each of its `known_keys`."""
    return _KNOWN.sub(lambda match: (match["start"] or "") + mask, text)


def without_joined_keys(text: str, mask: str) -> str:
    """The text with `mask` for each key of a well-known service that ends a longer word, as in KEY_sk-…."""
    return _JOINED.sub(mask, text)


def is_key_name(name: str) -> bool:
    """Whether a variable, an option or a parameter with this name may hold a key."""
    words = to_snake(name)
    return _NAME.search(words) is not None and _ORDINARY_NAME.search(words) is None


def without_keys(text: str, mask: str = HIDDEN) -> str:
    """The text with `mask` for whatever may be a key."""

    def hide_if(match: re.Match[str], is_key: object) -> str:
        return match[0].removesuffix(match["value"]) + mask if is_key else match[0]

    text = _CREDENTIALS.sub(mask, without_known_keys(text, mask))
    text = _PARAMETER.sub(lambda m: hide_if(m, is_key_name(m["name"]) or _SIGNATURE.search(m["name"])), text)
    return _ASSIGNMENT.sub(lambda m: hide_if(m, is_key_name(m["name"]) and m["name"] not in ("key", "token")), text)


@lru_cache(maxsize=1024)
def slow_digest(text: str, salt: str) -> str:
    """Twelve hexadecimal digits for a text that may contain a key. Each guess at that key costs a call of scrypt.

    The parameters are from OWASP's Password Storage Cheat Sheet, and need 32 MiB. Stored digests depend on them.
    """
    return hashlib.scrypt(text.encode(), salt=salt.encode(), n=2**15, r=8, p=3, maxmem=2**26, dklen=6).hex()
