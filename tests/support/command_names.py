"""The commands and flags of `gvm` and the keys of its JSON, all of which later releases have to keep.

Commands that need servers or a cluster only contribute their flags.
"""

import contextlib
import json
import tempfile
from pathlib import Path

import typer
import yaml
from earlier_releases import ROOT, unpack
from typer.testing import CliRunner

from gvm_cli.main import app

RELEASED_NAMES = ROOT / "tests/golden/releases/command-names.txt"
"""Those of all releases, one per line. `make release-golden` adds to them."""
_WITH_JSON = (
    "plan gpu.yaml --gpu H100",
    "samples run",
    "samples run --eval",
    "simulate run --seeds 2",
    "simulate --max-iterations 2 --prompts-per-iteration 32 --seeds 2",
)


def command_names(archive):
    """The names in this checkout, whose commands read the run in `archive`."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(unpack(archive, Path(folder))):
        job = yaml.safe_load(Path("job.yaml").read_text())
        job["spec"] |= {role: {"resources": {"limits": {"nvidia.com/gpu": 1}}} for role in ("rollout", "learner")}
        job["spec"]["model"]["path"] = str(ROOT / "examples/arithmetic/policy")  # the golden model has no layers
        Path("gpu.yaml").write_text(yaml.safe_dump(job))
        return {*_flags(), *(key for command in _WITH_JSON for key in _keys(_json_of(command), f"{command}: "))}


def _flags():
    group = typer.main.get_command(app)
    context = typer.Context(group)
    for name in group.list_commands(context):
        yield name
        for option in group.resolve_command(context, [name])[1].params:
            yield from (f"{name} {flag}" for flag in (*option.opts, *option.secondary_opts) if flag.startswith("-"))


def _json_of(command):
    done = CliRunner().invoke(app, f"{command} --json")
    assert done.exit_code == 0, f"gvm {command} --json: {done.output}"
    return json.JSONDecoder().raw_decode(done.stdout)[0]


def _keys(value, path):
    if isinstance(value, dict):
        for key, item in value.items():
            yield f"{path}.{key}"
            yield from _keys(item, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            yield from _keys(item, f"{path}[]")
