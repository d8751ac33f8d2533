"""Runs tests with the lowest versions that pyproject.toml allows: `python -m tools.lowest_versions [PYTEST ARGUMENTS]`.

uv resolves them, and those that differ from this environment are installed into build/lowest, which takes precedence.
It fails if the bounds cannot be installed together, because one of them would then go untested.
"""

import sys

from tools.other_versions import ROOT, TESTS, install, requirements, run_tests

FOLDER = ROOT / "build/lowest"


def lower_bounds() -> list[str]:
    """The requirements of the command line, the operator and the learner, each pinned to its lower bound."""
    return [requirement.replace(">=", "==") for requirement in requirements("operator", "trainer", "tracking")]


if __name__ == "__main__":
    print("testing with", *install(FOLDER, lower_bounds()), flush=True)
    # This environment registers the hub's plugin for pytest, which an older huggingface_hub does not have.
    sys.exit(run_tests(FOLDER, ["-p", "no:huggingface_hub", *(sys.argv[1:] or TESTS)]))
