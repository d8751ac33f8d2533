"""Builds the images, and brings them to the nodes: through a registry, or with a local cluster's own tool."""

import hashlib
import re
import shutil
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tools.deploy.programs import CHART, LOG, ROOT, DeployError, output, run, say

CPU_TARGETS = ("operator", "allocator", "trainer", "rollout")
BUILDERS = ("docker", "podman", "buildah")
LOCAL = "localhost"
"""The registry in the names of loaded images. Podman adds it to a bare name, and Docker would add docker.io."""

_GENERATED_TAG = re.compile(r"\d+\.\d+\.\d+\S*-[0-9a-f]{10}")
_REPORT_SECONDS = 120
"""How long the nodes may take to list a new image. A kubelet refreshes its list every 30 s."""
_MAX_LISTED = 50
"""By default, a node lists only its largest images, up to this number."""

Node = dict[str, Any]


@dataclass(frozen=True)
class Images:
    """How the images are named, built and delivered."""

    tag: str
    builder: str
    """One of BUILDERS, or the path of a build-image script, which also loads the image."""
    flags: tuple[str, ...] = ()
    registry: str = LOCAL
    loader: tuple[str, ...] = ()
    """The command that loads an archive into the nodes. Without one, images are pushed."""

    def name(self, target: str) -> str:
        """The full name of one image."""
        return f"{self.registry}/gvm-{target}:{self.tag}"

    @property
    def is_loaded(self) -> bool:
        """Whether the images are loaded into the nodes, and not pushed to a registry."""
        return bool(self.loader) or self.builder not in BUILDERS

    def deliver(self, target: str, *, position: str) -> None:
        """Build one stage of the Dockerfile, and push or load it. `position`, such as [1/4], starts its messages."""
        image = self.name(target)
        build = ("--target", target, *self.flags, str(ROOT))
        if self.builder not in BUILDERS:
            run(f"{position} building and loading gvm-{target}", self.builder, image, *build)
            return
        layers = ["--layers"] if self.builder == "buildah" else []
        run(f"{position} building gvm-{target}", self.builder, "build", *layers, "--tag", image, *build)
        if self.loader:
            self._load(target, position)
        else:
            remedy = f"check REGISTRY, and log in with {self.builder} login {self.registry.partition('/')[0]}"
            run(f"{position} pushing gvm-{target}", self.builder, "push", image, remedy=remedy)

    def values(self, installed: dict[str, Any]) -> dict[str, Any]:
        """The chart's `images`, in which the user's own among the `installed` ones stay.

        They always name cuda, or jobs with GPUs would get the images for CPUs.
        """
        pull_policy = "IfNotPresent" if self.is_loaded else installed.get("pullPolicy") or "IfNotPresent"
        values: dict[str, Any] = {"registry": self.registry, "pullPolicy": pull_policy}
        for target in (*CPU_TARGETS, "cuda"):
            built, before = {"repository": f"gvm-{target}", "tag": self.tag, "digest": ""}, installed.get(target) or {}
            values[target] = built | before if _is_chosen_by_user(target, before) else built
            if values[target] != built:
                self._report_kept(target, values[target], installed.get("registry") or "")
        return values

    def _report_kept(self, target: str, image: dict[str, str], old_registry: str) -> None:
        version = f"@{image['digest']}" if image["digest"] else f":{image['tag']}"
        moved = ""
        if old_registry != self.registry:
            moved = f", but in {self.registry} instead of {old_registry or 'no registry'}"
        say(
            f"images.{target} stays your {image['repository']}{version}{moved}, "
            f'unless VALUES changes it. The built one is {{repository: gvm-{target}, tag: {self.tag}, digest: ""}}'
        )

    def _load(self, target: str, position: str) -> None:
        image = self.name(target)
        with tempfile.TemporaryDirectory(dir=LOG.parent) as folder:  # /tmp may be in memory, and too small
            archive = f"{folder}/image.tar"
            if self.builder == "buildah":
                saving: tuple[str, ...] = ("push", image, f"docker-archive:{archive}:{image}")
            else:
                saving = ("save", "--output", archive, image)
            run(f"{position} saving gvm-{target}", self.builder, *saving)
            run(f"{position} loading gvm-{target} into the nodes", *self.loader, archive)


def _is_chosen_by_user(target: str, image: dict[str, str]) -> bool:
    has_other_tag = bool(image.get("tag")) and not _GENERATED_TAG.fullmatch(image["tag"])
    return has_other_tag or bool(image.get("digest")) or image.get("repository", f"gvm-{target}") != f"gvm-{target}"


def check_arrival(names: Sequence[str], read_nodes: Callable[[], Sequence[Node]]) -> None:
    """Raise DeployError unless the nodes come to list these images. Some loaders exit with 0 after a failure."""
    say("checking that the nodes have the images")
    deadline = time.monotonic() + _REPORT_SECONDS
    while missing := [(node, name) for node in read_nodes() for name in names if _lacks(node, name)]:
        if time.monotonic() >= deadline:
            break
        time.sleep(3)
    for node, name in missing:
        problem = f"node {node['metadata']['name']} does not list the image {name}"
        if len(node["status"].get("images") or ()) < _MAX_LISTED:
            raise DeployError(f"{problem}; check that it has enough free disk, and see the loader's output in {LOG}")
        say(f"{problem}, perhaps because it lists only its {_MAX_LISTED} largest")


def _lacks(node: Node, name: str) -> bool:
    status = node["status"]
    is_down = any(
        condition["type"] == "Ready" and condition["status"] != "True" for condition in status.get("conditions", ())
    )
    return not is_down and not any(name in (image.get("names") or ()) for image in status.get("images") or ())


def content_tag(flags: Sequence[str], root: Path = ROOT) -> str:
    """The chart's version and a hash of the build's inputs. Under an unchanged tag, nodes keep their old image."""
    patterns = re.findall(r"^!(.+)", (root / ".dockerignore").read_text(), flags=re.MULTILINE)
    included = [path for pattern in ("Dockerfile", *patterns) for path in root.glob(pattern)]
    digest = hashlib.sha256(repr(tuple(flags)).encode())
    for file in sorted(file for path in included for file in (path, *path.rglob("*"))):
        if file.is_file() and "__pycache__" not in file.parts:
            digest.update(bytes(file.relative_to(root)) + hashlib.sha256(file.read_bytes()).digest())
    (version,) = re.findall(r"^appVersion: (\S+)", (CHART / "Chart.yaml").read_text(), flags=re.MULTILINE)
    return f"{version}-{digest.hexdigest()[:10]}"


def working_builder(chosen: str) -> str:
    """The chosen builder, or else the first that works. Docker's client is often installed without a running engine."""
    if chosen and chosen not in BUILDERS:
        raise DeployError(f"BUILDER={chosen} is not supported; use one of {', '.join(BUILDERS)}")
    candidates, problems = (chosen,) if chosen else BUILDERS, []
    for builder in filter(shutil.which, candidates):
        try:
            output(builder, "info")
        except DeployError as error:
            problems.append(str(error))
        else:
            return builder
    raise DeployError("\n".join([f"no image builder works; install or start {' or '.join(candidates)}", *problems]))


def platform_of(nodes: Sequence[Node]) -> str:
    """The platform of the Linux nodes, such as linux/arm64."""
    systems = [node["status"]["nodeInfo"] for node in nodes]
    platforms = sorted(
        {f"linux/{system['architecture']}" for system in systems if system["operatingSystem"] == "linux"}
    )
    if not platforms:
        raise DeployError("the cluster shows no Linux node; name the platform, for example PLATFORM=linux/amd64")
    if len(platforms) > 1:
        raise DeployError(
            f"the nodes are {' and '.join(platforms)}; choose one with PLATFORM=, and keep the operator and the jobs "
            "on those nodes with a nodeSelector"
        )
    return platforms[0]


def has_gpus(nodes: Sequence[Node]) -> bool:
    """Whether a node offers NVIDIA GPUs."""
    return any(node["status"].get("capacity", {}).get("nvidia.com/gpu", "0") != "0" for node in nodes)


def loader_of(nodes: Sequence[Node]) -> tuple[str, ...]:
    """The command that loads an archive into a local cluster. The nodes identify it, since contexts can be renamed."""
    for node in nodes:
        if kind := re.fullmatch(r"kind://\w+/([^/]+)/.+", node["spec"].get("providerID", "")):
            return ("kind", "load", "image-archive", "--name", kind[1])
        if profile := node["metadata"].get("labels", {}).get("minikube.k8s.io/name"):
            return ("minikube", "image", "load", "--profile", profile)
        if k3d := re.fullmatch(r"k3d-(.+)-server-\d+", node["metadata"]["name"]):
            return ("k3d", "image", "import", "--cluster", k3d[1])
    raise DeployError(
        "this is not a kind, minikube or k3d cluster; name a registry that its nodes can pull from, for example "
        "make deploy REGISTRY=registry.example.com/team"
    )
