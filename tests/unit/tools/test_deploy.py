"""`make deploy` with programs that only record their arguments. `make e2e` runs it with the real ones."""

import json
import shutil
import subprocess
import sys

import pytest
import yaml
from tools.deploy import images, programs
from tools.deploy.__main__ import main
from tools.deploy.programs import CHART, ROOT

PROGRAM = f"""#!/bin/sh
call="${{0##*/}} $*"
echo "$call" >> "${{0%/*}}/calls"
case "$call" in
  $FAILING) echo "no space left"; exit 1;;
  *" build "*) echo "a line of the builder";;
  "helm version"*) echo "${{HELM:-v3.14.0}}";;
  *current-context*) echo mine;;
  *"get nodes"*) echo "$NODES";;
  *"get storageclasses"*) echo "$PROVISIONERS";;
  *"get namespace red"*|*"get gvm"*) echo one;;
  *" list "*) echo "${{INSTALLED:+gvm-operator}}";;
  *"get values"*) echo "$INSTALLED";;
  *" upgrade "*) {shutil.which("cp")} "${{7#*=}}" "${{0%/*}}/values";;
esac
"""


LOADED = [f"localhost/gvm-{target}:1-abc" for target in images.CPU_TARGETS]


def node(name="one", architecture="arm64", labels=(), gpus="0", has=LOADED, **spec):
    status = {
        "nodeInfo": {"operatingSystem": "linux", "architecture": architecture},
        "capacity": {"nvidia.com/gpu": gpus},
        "images": [{"names": [image]} for image in has],
    }
    return {"metadata": {"name": name, "labels": dict(labels)}, "spec": spec, "status": status}


KIND = node(providerID="kind://docker/my-lab/my-lab-control-plane")


@pytest.fixture
def make(tmp_path, monkeypatch):
    for name in ("kubectl", "helm", "docker", "podman", "kind", "minikube", "k3d"):
        (tmp_path / name).write_text(PROGRAM)
        (tmp_path / name).chmod(0o755)
    monkeypatch.setattr(images, "content_tag", lambda _: "1-abc")
    monkeypatch.setattr(images, "_REPORT_SECONDS", 0)
    monkeypatch.setattr(programs, "LOG", tmp_path / "deploy.log")
    monkeypatch.setattr(images, "LOG", tmp_path / "deploy.log")

    def run(arguments="deploy", nodes=(KIND,), **variables):
        for name, value in {"PATH": str(tmp_path), "NODES": json.dumps({"items": nodes}), **variables}.items():
            monkeypatch.setenv(name, value)
        return main(arguments.split()), (tmp_path / "calls").read_text()

    return run


@pytest.mark.parametrize(
    ("first", "loader"),
    [
        (KIND, "kind load image-archive --name my-lab /"),
        (node(labels={"minikube.k8s.io/name": "my-lab"}), "minikube image load --profile my-lab /"),
        (node("k3d-my-lab-server-0"), "k3d image import --cluster my-lab /"),
    ],
)
def test_images_are_built_for_the_nodes_and_loaded_into_a_local_cluster(make, capsys, first, loader):
    code, calls = make(nodes=[first])
    assert (code, calls.count(loader), calls.count("--platform=linux/arm64")) == (0, 4, 4)
    printed = capsys.readouterr()
    assert printed.err.startswith("context mine ")
    assert "kubectl apply -n default -f examples/first.yaml" in printed.out


def test_a_cluster_with_gpus_also_gets_their_image_from_the_builder_that_works(make):
    code, calls = make("deploy --registry=example.com/team/", [node(gpus="8")], FAILING="docker info")
    assert (code, calls.count("podman push")) == (0, 5)
    assert "podman push example.com/team/gvm-cuda:1-abc\n" in calls


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"nodes": [node()]}, "make deploy REGISTRY="),
        ({"nodes": [KIND, node(architecture="amd64")]}, "choose one with PLATFORM="),
        ({"arguments": "deploy --registry=https://example.com"}, "write it like"),
        ({"arguments": "deploy --namespace=My_Jobs"}, "NAMESPACE=My_Jobs"),
        ({"HELM": "v3.9.4+g1"}, "install 3.14 or newer"),
        ({"FAILING": "* info"}, "no image builder works"),
        ({"FAILING": "*--dry-run=server"}, "--dry-run=server failed"),
        ({"arguments": "undeploy", "INSTALLED": '{"crds": {"enabled": true, "keep": false}}'}, "their claims"),
    ],
)
def test_a_problem_is_named_before_anything_is_built_or_changed(make, capsys, given, message):
    code, calls = make(**given)
    assert (code, [word for word in (" build ", "create", "uninstall") if word in calls]) == (1, [])
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    ("cluster", "defaults"),
    [
        ({"PROVISIONERS": "rancher.io/local-path"}, {"accessModes": ["ReadWriteOnce"]}),
        ({"PROVISIONERS": "rancher.io/local-path nfs.csi.k8s.io"}, None),
        ({"PROVISIONERS": "k8s.io/minikube-hostpath"}, None),
        ({"PROVISIONERS": ""}, None),
        ({"PROVISIONERS": "rancher.io/local-path", "INSTALLED": "{}"}, None),
    ],
)
def test_a_first_install_defaults_to_read_write_once_only_if_no_class_offers_more(make, tmp_path, cluster, defaults):
    assert make(**cluster)[0] == 0
    assert json.loads((tmp_path / "values").read_text()).get("jobDefaults") == defaults


def test_an_upgrade_keeps_the_settings_and_the_namespaces_that_still_exist(make, tmp_path):
    built = {"cuda": {"repository": "gvm-cuda", "tag": "0.6.0-0123456789", "digest": ""}}
    installed = {"watchNamespaces": ["red", "gone"], "settings": {"kueue": True}, "images": built}
    make("deploy --namespace=blue", INSTALLED=json.dumps(installed))
    values = json.loads((tmp_path / "values").read_text())
    assert (values["watchNamespaces"], values["settings"]) == (["blue", "red"], {"kueue": True})
    assert values["images"]["cuda"] == {"repository": "gvm-cuda", "tag": "1-abc", "digest": ""}


@pytest.mark.parametrize("cuda", [{"repository": "team-cuda-efa", "tag": "v3"}, {"tag": "efa"}, {"digest": "sha256:1"}])
def test_an_upgrade_keeps_the_user_s_own_image_and_says_so(make, tmp_path, capsys, cuda):
    make(INSTALLED=json.dumps({"images": {"registry": "example.com", "cuda": cuda}}))
    values = json.loads((tmp_path / "values").read_text())["images"]
    assert (values["cuda"].items() >= cuda.items(), values["trainer"]["tag"]) == (True, "1-abc")
    (notice,) = (line for line in capsys.readouterr().err.splitlines() if "stays your" in line)
    assert notice.startswith("images.cuda ")
    assert "in localhost instead of example.com" in notice


def test_an_image_that_a_loader_has_lost_is_an_error_before_the_release_changes(make, capsys):
    code, calls = make(nodes=[KIND, node("two", has=LOADED[:3])])
    assert (code, "--create-namespace" in calls) == (1, False)
    assert "node two does not list the image localhost/gvm-rollout:1-abc; check" in capsys.readouterr().err


def test_a_node_whose_list_of_images_is_cut_off_only_gets_a_warning(make, capsys):
    code, _ = make(nodes=[KIND, node("two", has=[f"large:{number}" for number in range(50)])])
    assert (code, "lists only its 50 largest" in capsys.readouterr().err) == (0, True)


def test_the_builder_s_output_goes_to_a_log_and_is_shown_after_a_failure(make, tmp_path, capfd):
    assert make()[0] == 0
    printed = capfd.readouterr().err
    assert "[4/4] building gvm-rollout" in printed
    assert "10 GB on each node" in printed
    assert "a line of the builder" not in printed
    assert (tmp_path / "deploy.log").read_text().count("a line of the builder") == 4
    assert make(FAILING="kind load*")[0] == 1
    assert "no space left\nmake deploy: kind failed" in capfd.readouterr().err


def test_the_tag_changes_only_with_what_goes_into_the_images(tmp_path):
    shutil.copy(ROOT / ".dockerignore", tmp_path)
    (tmp_path / "operator/__pycache__").mkdir(parents=True)
    tags = []
    for file in ("Dockerfile", "notes.md", "operator/__pycache__/a.pyc", "operator/a.py"):
        (tmp_path / file).write_text("text")
        tags.append(images.content_tag([], tmp_path))
    assert tags[0] == tags[1] == tags[2] != tags[3] != images.content_tag(["--platform=linux/arm64"], tmp_path)


def test_it_needs_no_package_and_names_all_missing_tools():
    command = [sys.executable, "-S", "-m", "tools.deploy", "deploy"]
    done = subprocess.run(command, cwd=ROOT, env={"PATH": ""}, capture_output=True, text=True, timeout=60)
    assert done.stderr.startswith("make deploy: cannot find kubectl, helm;")


def test_released_images_have_the_tag_that_the_chart_asks_for(tmp_path, monkeypatch):
    steps = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]["images"]["steps"]
    (script,) = (step["run"] for step in steps if "IMAGE_TAG" in step.get("run", ""))
    (tags,) = (step["with"]["tags"] for step in steps if step.get("id") == "build")
    monkeypatch.setenv("GITHUB_ENV", str(tmp_path / "env"))
    subprocess.run(["sh", "-c", script], cwd=ROOT, check=True, timeout=60)
    version = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
    assert (tmp_path / "env").read_text() == f"IMAGE_TAG={version}\n"
    assert "/gvm-${{ matrix.target }}:${{ env.IMAGE_TAG }}\n" in tags
