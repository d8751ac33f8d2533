"""The version is written in pyproject.toml, and `make generate` copies it."""

import shutil
from importlib.metadata import version

from tools.version import ROOT, outdated_files

_COPIES = (
    "Dockerfile",
    "charts/gvm-operator/Chart.yaml",
    "operator/gvm_operator/children/site.py",
    "docs/container-images.md",
    "examples/private-model.yaml",
)


def test_every_copy_is_up_to_date():
    assert list(outdated_files()) == [], "run `make generate`"


def test_a_new_version_replaces_the_old_one_everywhere(tmp_path):
    for name in _COPIES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "pyproject.toml").write_text('[project]\nversion = "9.8.7"\n')
    assert outdated_files(tmp_path) == {
        tmp_path / name: (ROOT / name).read_text().replace(version("gvm-operator"), "9.8.7") for name in _COPIES
    }
