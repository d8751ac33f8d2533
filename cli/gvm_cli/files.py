"""Writes the files that commands produce."""

from pathlib import Path

from gvm_runs import directory as run_directory


def check_page_name(path: Path) -> None:
    """Raise ValueError unless the path is suitable for a page and, with another extension, its pictures."""
    if path.suffix.lower() != ".html":
        fit = path / "page.html" if path.is_dir() else path.with_suffix(".html")
        raise ValueError(f"--output {str(path)!r}: does not end in .html; write for example {fit}")


def replace_file(path: Path, content: str | bytes) -> None:
    """Write a file atomically. Missing directories are created.

    Raises:
        ValueError: it cannot be written.
    """
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        run_directory.replace_file(path, content, is_shared=True)  # two commands may write it at the same time
    except OSError as error:
        raise ValueError(f"{path}: cannot be written ({error.strerror}); choose another place") from error
