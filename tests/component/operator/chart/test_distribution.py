"""The chart as a release publishes it, and as part of another chart."""

import shutil
import subprocess

import helm_python
import pytest
import yaml
from rendered_chart import CHART

DIGEST, USER_DIGEST = "sha256:" + "1" * 64, "sha256:" + "2" * 64


def images(chart_folder, values):
    """The operator's image, and those that it gives to learners without and with GPUs. Empty without an operator."""
    with helm_python.Chart.load(chart_folder) as chart:
        files = chart.render(values, name="gvm", namespace="gvm-system")
    for text in (text for name, text in files.items() if name.endswith("/deployment.yaml")):
        (container,) = yaml.safe_load(text)["spec"]["template"]["spec"]["containers"]
        variables = {entry["name"]: entry.get("value") for entry in container["env"]}
        return [container["image"], *(variables[f"GVM_OPERATOR_LEARNER{kind}_IMAGE"] for kind in ("", "_CUDA"))]
    return []


@pytest.fixture(scope="module")
def published(tmp_path_factory):
    folder = tmp_path_factory.mktemp("release")
    shutil.copytree(CHART.parent, folder / "charts")
    (folder / "digests").mkdir()
    for name in ("operator", "allocator", "trainer", "rollout", "cuda"):
        (folder / "digests" / name).write_text(f"{DIGEST}\n")
    subprocess.run([folder / "charts/with-digests", folder / "digests", "r.io:443/gvm"], check=True, timeout=60)
    return folder / "charts/gvm-operator"


def test_the_published_chart_pins_its_images(published):
    assert images(published, {}) == [f"r.io:443/gvm/gvm-{name}@{DIGEST}" for name in ("operator", "trainer", "cuda")]


@pytest.mark.parametrize(
    ("trainer", "image"),
    [
        ({"tag": "hotfix"}, "r.io:443/gvm/gvm-trainer:hotfix"),
        ({"repository": "mine", "tag": "v3"}, "r.io:443/gvm/mine:v3"),
        ({"repository": "quay.io/team/mine", "tag": "v3"}, "quay.io/team/mine:v3"),
        ({"digest": USER_DIGEST}, f"r.io:443/gvm/gvm-trainer@{USER_DIGEST}"),
    ],
)
def test_the_user_s_image_wins_over_the_published_digest(published, trainer, image):
    assert images(published, {"images": {"trainer": trainer}}) == [f"r.io:443/gvm/gvm-operator@{DIGEST}", image, image]


def test_another_registry_gives_the_same_images_as_with_a_clone(published):
    values = {"images": {"registry": "mirror.io", "trainer": {"repository": "quay.io/mine"}}}
    assert images(published, values) == images(CHART, values)
    assert images(published, values)[1].startswith("mirror.io/quay.io/mine:")


def test_a_parent_chart_can_switch_it_on_and_off(tmp_path):
    dependency = {"name": "gvm-operator", "version": ">=0.0.0", "condition": "gvm-operator.enabled"}
    parent = {"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(yaml.safe_dump(parent))
    shutil.copytree(CHART, tmp_path / "charts/gvm-operator")
    assert images(tmp_path, {"gvm-operator": {"enabled": True}}) == images(CHART, {})
    assert images(tmp_path, {"gvm-operator": {"enabled": False}}) == []
