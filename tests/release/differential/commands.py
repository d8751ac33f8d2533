"""Every flag of `gvm` and every key of its JSON that an earlier release had must still exist.

`python tests/release/differential/commands.py`. Each release and this checkout read that release's golden run.
Commands that need servers or a cluster are only compared by their flags.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import typer
import yaml
from compare import RELEASES, ROOT, python_path, unpacked
from typer.testing import CliRunner

from gvm_cli.main import app

WITH_JSON = (
    "plan gpu.yaml --gpu H100",
    "samples run",
    "samples run --eval",
    "simulate run --seeds 2",
    "simulate --max-iterations 2 --prompts-per-iteration 32 --seeds 2",
)


def main():
    num_missing = 0
    for version, commit in RELEASES.items():
        archive = ROOT / f"tests/golden/releases/{version}.tar.gz"
        before, now = names_of(unpacked(commit), archive), names_of(ROOT, archive)
        missing = sorted(before - now)
        print(f"commands, {version}: {len(before)} flags and keys, {len(missing)} missing", *missing, sep="\n    ")
        num_missing += len(missing)
    if silent := [command for command in WITH_JSON if not any(name.startswith(f"{command}: ") for name in before)]:
        raise SystemExit(f"{version} prints no JSON for {silent}, so nothing was compared")
    if num_missing:
        raise SystemExit(f"{num_missing} flags and keys of earlier releases are missing")


def names_of(source, archive):
    paths = {"PYTHONPATH": python_path(source)}
    with tempfile.TemporaryDirectory() as folder:
        shutil.unpack_archive(archive, folder)
        job = yaml.safe_load(Path(folder, "job.yaml").read_text())
        job["spec"] |= {role: {"resources": {"limits": {"nvidia.com/gpu": 1}}} for role in ("rollout", "learner")}
        job["spec"]["model"]["path"] = str(ROOT / "examples/arithmetic/policy")  # the golden model has no layers
        Path(folder, "gpu.yaml").write_text(yaml.safe_dump(job))
        command = [sys.executable, Path(__file__).resolve(), "names.json"]
        subprocess.run(command, cwd=folder, env=os.environ | paths, check=True, timeout=900)
        return set(json.loads(Path(folder, "names.json").read_text()))


def names():
    """The flags and keys of the release in PYTHONPATH. A command that fails in it has no keys."""
    group = typer.main.get_command(app)
    context = typer.Context(group)
    for name in group.list_commands(context):
        yield name
        for option in group.resolve_command(context, [name])[1].params:
            yield from (f"{name} {flag}" for flag in (*option.opts, *option.secondary_opts) if flag.startswith("-"))
    for command in WITH_JSON:
        output = CliRunner().invoke(app, f"{command} --json").stdout
        if output.startswith(("{", "[")):
            yield from keys(json.JSONDecoder().raw_decode(output)[0], f"{command}: ")


def keys(value, path):
    if isinstance(value, dict):
        for key, item in value.items():
            yield f"{path}.{key}"
            yield from keys(item, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            yield from keys(item, f"{path}[]")


if __name__ == "__main__":
    if sys.argv[1:]:
        Path(sys.argv[1]).write_text(json.dumps(list(names())))
    else:
        main()
