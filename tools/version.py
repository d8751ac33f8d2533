"""Copies the version in pyproject.toml to the files that cannot read it there: `python -m tools.version`."""

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).parents[1]
_NUMBER = r"\d+\.\d+\.\d+"
_TAG = r"\bgvm-(?:\$name|[a-z]+):"
_BEFORE_THE_VERSION = {
    "Dockerfile": r"^ARG VERSION=",
    "charts/gvm-operator/Chart.yaml": r"^(?:version|appVersion): ",
    "operator/gvm_operator/children/site.py": _TAG,
    "docs/**/*.md": _TAG,
    "examples/**/*.yaml": _TAG,
}
"""Regular expressions by glob."""


def outdated_files(root: Path = ROOT) -> dict[Path, str]:
    """The right text of each file that has another version."""
    version = tomllib.loads((root / "pyproject.toml").read_text())["project"]["version"]
    texts = {
        path: re.sub(f"({before}){_NUMBER}", rf"\g<1>{version}", path.read_text(), flags=re.MULTILINE)
        for glob, before in _BEFORE_THE_VERSION.items()
        for path in root.glob(glob)
    }
    return {path: text for path, text in texts.items() if text != path.read_text()}


def main() -> None:
    """Rewrite those files."""
    for path, text in outdated_files().items():
        path.write_text(text)


if __name__ == "__main__":
    main()
