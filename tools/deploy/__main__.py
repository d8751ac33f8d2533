"""Build this clone's images and install its chart, or remove the operator. docs/install.md describes the options."""

import argparse
import re
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path

from tools.deploy import images
from tools.deploy.images import Images, Node
from tools.deploy.programs import LOG, DeployError, require, say, start_log
from tools.deploy.release import Release

_OPTIONS = (
    "context",
    "namespace",
    "registry",
    "cluster",
    "values",
    "platform",
    "builder",
    "build-flags",
    "torch-index",
)


def main(arguments: Sequence[str]) -> int:
    """Return the exit status. Each option is a variable of the Makefile, and empty if that is not set."""
    parser = argparse.ArgumentParser(prog="python -m tools.deploy", description=__doc__)
    parser.add_argument("action", choices=("deploy", "undeploy"))
    parser.add_argument("--release", default="gvm-operator")
    parser.add_argument("--operator-namespace", default="gvm-system")
    parser.add_argument("--cuda", choices=("", "0", "1"), default="")
    parser.add_argument("--no-build", action="store_true", help="the nodes can already get the images")
    for name in _OPTIONS:
        parser.add_argument(f"--{name}", default="")
    options = parser.parse_args(arguments)
    try:
        release = Release.locate(options.context, options.release, options.operator_namespace)
        if options.action == "deploy":
            _deploy(release, options)
        else:
            release.uninstall()
    except DeployError as error:
        say(f"make {options.action}: {error}")
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


def _deploy(release: Release, options: argparse.Namespace) -> None:
    current_namespace = release.kubectl("config", "view", "--minify", "--output=jsonpath={..namespace}")
    namespace = options.namespace or current_namespace or "default"
    if not re.fullmatch(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?", namespace):
        raise DeployError(f"NAMESPACE={namespace} is not a valid name; use lower-case letters, digits and '-'")
    needs_nodes = not (options.registry and options.platform and options.cuda)
    nodes = release.nodes() if needs_nodes else []
    build = _images(options, nodes)
    has_cuda = options.cuda == "1" if options.cuda else images.has_gpus(nodes)
    targets = (*images.CPU_TARGETS, "cuda") if has_cuda else images.CPU_TARGETS
    values = release.values_for(build, namespace)
    files = [str(Path(options.values).expanduser())] if options.values else []
    release.upgrade(values, files, dry_run=True)  # so that Helm does not refuse only after the build

    say(f"images {build.registry}/gvm-{{{','.join(targets)}}}:{build.tag}, for jobs in namespace {namespace}")
    start_log()
    if not options.no_build:
        _deliver(build, targets, release)
    release.create_namespace(namespace)
    release.upgrade(values, files)
    release.wait()

    if not has_cuda:
        say("The image for GPUs was not built. Before you start a job with GPUs, repeat this command with CUDA=1.")
    kubectl = shlex.join(["kubectl", "--context", release.context]) if options.context else "kubectl"
    sys.stdout.write(
        "The operator is ready. Start the example, and watch it:\n\n"
        f"    {kubectl} apply -n {namespace} -f examples/first.yaml\n"
        f"    {kubectl} get gvmjobs -n {namespace} --watch\n\n"
        "With a cloud's block storage, a quota or default memory limits, first add the storage and resources\n"
        "from docs/tutorials/cluster.md, step 5.\n"
    )


def _deliver(build: Images, targets: Sequence[str], release: Release) -> None:
    in_builder, on_node = (25, 45) if "cuda" in targets else (5, 10)
    say(f"They need about {in_builder} GB of disk in the builder, and {on_node} GB on each node. Output goes to {LOG}")
    for number, target in enumerate(targets, start=1):
        build.deliver(target, position=f"[{number}/{len(targets)}]")
    if build.is_loaded:
        images.check_arrival([build.name(target) for target in targets], release.nodes)


def _images(options: argparse.Namespace, nodes: Sequence[Node]) -> Images:
    """Decide how to build and deliver the images, and check the tools for that."""
    flags, registry = tuple(shlex.split(options.build_flags)), options.registry.rstrip("/")
    if options.cluster:
        if registry:
            raise DeployError("CLUSTER and REGISTRY are both set; unset one of them")
        script = str(Path(options.cluster, "build-image").expanduser().absolute())
        require(script)
        return Images(images.content_tag(flags), script, flags)
    if registry and not re.fullmatch(r"[\w.-]+(:\d+)?(/[a-z0-9][a-z0-9._-]*)*", registry):
        raise DeployError(
            f"REGISTRY={registry} cannot start an image's name; write it like registry.example.com/team, in lower case"
        )
    loader = () if registry else images.loader_of(nodes)
    require(*loader[:1])
    torch = [f"--build-arg=TORCH_INDEX={options.torch_index}"] if options.torch_index else []
    flags = (f"--platform={options.platform or images.platform_of(nodes)}", *torch, *flags)
    builder = images.working_builder(options.builder)
    return Images(images.content_tag(flags), builder, flags, registry or images.LOCAL, loader)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
