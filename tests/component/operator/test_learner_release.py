"""A learner's container starts only in an image of the operator's release."""

import os
import subprocess
import sys
from importlib.metadata import version

from gvm_api import env
from gvm_operator.children.containers import of_this_release


def start_in(image, release):
    """Runs the command beside a package of that release, whose module only says how it was started."""
    (image / f"gvm_operator-{release}.dist-info").mkdir()
    (image / f"gvm_operator-{release}.dist-info/METADATA").write_text(f"Name: gvm-operator\nVersion: {release}\n")
    (image / "launch.py").write_text("print(__name__)")
    variables = {**os.environ, env.TERMINATION_LOG: str(image / "message")}
    command = [sys.executable, *of_this_release("launch")[1:]]
    return subprocess.run(command, cwd=image, env=variables, capture_output=True, text=True, check=False)


def test_an_image_of_this_release_runs_the_module(tmp_path):
    done = start_in(tmp_path, version("gvm-operator"))
    assert (done.returncode, done.stdout) == (0, "__main__\n")


def test_an_image_of_another_release_is_refused_with_both_versions(tmp_path):
    done = start_in(tmp_path, "0.2.0")
    assert (done.returncode, done.stdout) == (1, "")
    fix = f"build it again on the image of {version('gvm-operator')}"
    assert (tmp_path / "message").read_text() == f"{env.INVALID_INPUT}spec.learner.image: has gvm 0.2.0; {fix}"
