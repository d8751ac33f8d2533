"""YAML as Kubernetes reads it: JSON's types, unique string keys, no dates.

Plain PyYAML reads 1e-6 as text and 2024-01-01 as a date, and silently keeps the last of two equal keys.
"""

import math
import re
from typing import Any, NamedTuple

import yaml

from gvm_api import limits

_TAG = "tag:yaml.org,2002:"
_JSON_TAGS = {_TAG + name for name in ("null", "bool", "int", "float", "str", "seq", "map")}
_NUMBER_TAGS, _LONGEST_NUMBER = (_TAG + "int", _TAG + "float"), 400
_FALSE_SPACE = re.compile(r"^[ -]*(?:[\w./-]+:)?[\xa0\u2000-\u200b\u202f\u3000]", re.MULTILINE)
"""A Unicode space that YAML does not treat as one, in indentation or after a key. Common in text from web pages."""
_TABS = re.compile(r"\t[\t ]*")
_EXPONENT = re.compile(r"[-+]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)[eE][-+]?[0-9]+$")


class _Size(NamedTuple):
    """How much has been read, with aliases written out."""

    values: int = 0
    characters: int = 0
    levels: int = 0


class _Loader(yaml.SafeLoader):
    """Rejects keys that PyYAML would drop or change, and stops as soon as the text goes beyond a limit."""

    yaml_constructors = {  # noqa: RUF012 (declared like this in the base class)
        tag: construct
        for tag, construct in yaml.SafeLoader.yaml_constructors.items()
        if tag is None or tag in _JSON_TAGS
    }
    yaml_implicit_resolvers = {  # noqa: RUF012
        first: [(tag, pattern) for tag, pattern in pairs if tag != _TAG + "timestamp"]
        for first, pairs in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }

    def __init__(self, text: str, *, max_values: int) -> None:
        super().__init__(text)
        self._max_values = max_values
        self._values = self._characters = self._depth = self._deepest = 0
        self._anchored: dict[str, _Size] = {}

    def compose_node(self, parent: yaml.Node | None, index: yaml.Node | int | None) -> yaml.Node:
        event: Any = self.peek_event()  # type: ignore[no-untyped-call]
        if isinstance(event, yaml.AliasEvent):
            if event.anchor in self.anchors and event.anchor not in self._anchored:
                raise _error(f"*{event.anchor} is used inside itself; remove it", event)
            self._count(self._anchored.get(str(event.anchor), _Size()), event)
            return super().compose_node(parent, index)
        values, characters, deepest = self._values, self._characters, self._deepest
        levels = 0 if isinstance(event, yaml.ScalarEvent) else 1
        self._deepest = self._depth
        self._anchored.pop(event.anchor, None)  # that of an earlier document
        self._count(_Size(1, len(getattr(event, "value", "")), levels), event)
        self._depth += levels
        node = super().compose_node(parent, index)
        self._depth -= levels
        if node is not None and node.tag in _NUMBER_TAGS and len(node.value) > _LONGEST_NUMBER:
            raise _error(f"the number has more than {_LONGEST_NUMBER} digits; write it in quotes if it is text", event)
        if event.anchor is not None:
            size = _Size(self._values - values, self._characters - characters, self._deepest - self._depth)
            self._anchored[event.anchor] = size
        self._deepest = max(deepest, self._deepest)
        return node

    def _count(self, size: _Size, event: yaml.Event) -> None:
        self._values += size.values
        self._characters += size.characters
        self._deepest = max(self._deepest, self._depth + size.levels)
        if self._deepest > limits.MAX_DEPTH:
            raise _error(limits.TOO_DEEP, event)
        if self._values <= self._max_values and self._characters <= limits.MAX_JOB_BYTES:
            return
        if isinstance(event, yaml.AliasEvent):
            limit = f"{self._max_values} keys and values or {limits.MAX_JOB_BYTES} characters"
            raise _error(f"with the alias *{event.anchor}, the job has more than {limit}; use fewer aliases", event)
        raise _error(limits.too_many(self._max_values), event)

    def scan_to_next_token(self) -> None:
        # YAML forbids tabs only for indenting, PyYAML also after a colon, before a comment and in JSON.
        super().scan_to_next_token()
        while blank := _TABS.match(self.buffer, self.pointer):
            if self.allow_simple_key and not self.flow_level and self.buffer[blank.end()] not in "#\r\n\0":
                raise yaml.MarkedYAMLError(problem="is indented with a tab; use spaces", problem_mark=self.get_mark())
            self.forward(len(blank[0]))
            super().scan_to_next_token()

    def compose_mapping_node(self, anchor: Any) -> yaml.MappingNode:
        # Checked here, because the constructor only sees a mapping after its merge keys (<<) were resolved.
        node = super().compose_mapping_node(anchor)
        seen: set[str] = set()
        for key, _ in node.value:
            if key.tag == _TAG + "merge":
                continue
            name = key.value if isinstance(key, yaml.ScalarNode) else key.id
            if key.tag != _TAG + "str":
                raise _error(f"key {name!r} is not a string; write it in quotes", key)
            if key.style is None and _FALSE_SPACE.match(name):
                raise _error(f"key {name!r} is not valid", key)
            if name in seen:
                raise _error(f"key {name!r} is given twice; remove one", key)
            seen.add(name)
        return node


class _Dumper(yaml.SafeDumper):
    """Quotes text that the loader would read as a number, and writes no anchors."""

    line_break_style = "|"
    """Text with several lines is a block, so that embedded files stay readable."""

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002 (the interface)
        return True

    def represent_text(self, text: str) -> yaml.ScalarNode:
        return self.represent_scalar(_TAG + "str", text, style=self.line_break_style if "\n" in text else None)


_Dumper.add_representer(str, _Dumper.represent_text)
_Loader.add_implicit_resolver(_TAG + "float", _EXPONENT, list("-+.0123456789"))
_Dumper.add_implicit_resolver(_TAG + "float", _EXPONENT, list("-+.0123456789"))


class _QuotingDumper(_Dumper):
    line_break_style = '"'


def _error(problem: str, node: Any) -> yaml.MarkedYAMLError:
    return yaml.MarkedYAMLError(problem=problem, problem_mark=node.start_mark)


def load_all(text: str, *, max_values: int = limits.MAX_JOB_VALUES) -> list[Any]:
    """Parse all documents of a text that are not empty.

    Raises:
        ValueError: the text is not YAML, is beyond a limit of `limits`, or a key occurs twice or is not a string. The
            message names the line.
    """
    try:
        loader, documents = _Loader(text, max_values=max_values), []
        while loader.check_data():  # type: ignore[no-untyped-call]
            documents.append(loader.get_data())
        return [document for document in documents if document is not None]
    except yaml.MarkedYAMLError as error:
        if space := _FALSE_SPACE.search(text, endpos=error.problem_mark.index + 200 if error.problem_mark else 0):
            number, code = 1 + text.count("\n", 0, space.start()), f"U+{ord(space[0][-1]):04X}"
            raise ValueError(f"line {number}: has a special space ({code}); replace it by a plain one") from error
        line = f"line {error.problem_mark.line + 1}: " if error.problem_mark else ""
        raise ValueError(f"{line}{error.problem}") from error
    except (yaml.YAMLError, LookupError, ValueError) as error:  # the last two: `!!bool x`, `!!int x`
        raise ValueError(f"is not valid YAML ({' '.join(str(error).split())})") from error


def dump(*documents: Any, width: int = 80) -> str:
    """Write documents as YAML, with keys in their order."""
    return yaml.dump_all(documents, Dumper=_Dumper, sort_keys=False, width=width)


def dump_quoted(document: Any) -> str:
    """Like `dump`, but with visible line breaks, for texts whose exact white space matters to the reader."""
    return yaml.dump(document, Dumper=_QuotingDumper, sort_keys=False, width=math.inf)
