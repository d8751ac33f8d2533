"""Leaves out the rendering of plots, which is nine tenths of a report's time, for tests that do not look at them.

The figures are still made from the run's data, and get their titles, captions and files.
`python no_drawing.py ARGUMENTS` is `gvm ARGUMENTS` in this way.
"""

from collections.abc import Callable


def skip_rendering(assign: Callable[[object, str, object], None] = setattr) -> None:
    from gvm_cli.drawing import plots

    assign(plots, "to_svg", lambda _: "<svg></svg>")
    assign(plots, "to_png", lambda _: b"")


if __name__ == "__main__":
    from gvm_cli.main import app

    skip_rendering()
    app()
