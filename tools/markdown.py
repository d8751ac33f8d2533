"""The Markdown that the generated reference pages share: tables, and the types of a JSON Schema in words."""

from collections.abc import Iterable, Sequence

from tools.crd.structural import Schema


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table with each cell's text on one line."""
    lines = (head, ("---",) * len(head), *rows)
    return "\n".join(f"| {' | '.join(_cell(text) for text in line)} |" for line in lines)


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")


def code_list(values: Iterable[object]) -> str:
    """The values as code, separated by commas."""
    return ", ".join(f"`{value}`" for value in values)


def type_name(node: Schema) -> str:
    """A value's type, apart from null. A named object links to the heading of that name on the same page."""
    if "$ref" in node:
        name = object_name(node)
        return f"[{name}](#{name.lower()})"
    if "anyOf" in node:
        return " or ".join(type_name(choice) for choice in node["anyOf"] if choice.get("type") != "null")
    if "enum" in node or "const" in node:
        return code_list(node.get("enum") or [node["const"]])
    if "prefixItems" in node:
        return f"[{', '.join(type_name(item) for item in node['prefixItems'])}]"
    if node["type"] == "array":
        return f"list of {type_name(node['items'])}"
    if isinstance(node.get("additionalProperties"), dict):
        return f"map to {type_name(node['additionalProperties'])}"
    return str(node["type"])


def object_name(reference: Schema) -> str:
    """The name of the object that a `$ref` points to."""
    return str(reference["$ref"]).rpartition("/")[2]
