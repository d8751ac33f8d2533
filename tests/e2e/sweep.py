"""docs/tutorials/sweep.md, on storage that only offers ReadWriteOnce. Its commands are run as the page shows them."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from harness import NAMESPACE, ROOT, START_SECONDS, Manifest, condition, gvm, kubectl, names, run, status, step, until
from storage import only_read_write_once

BLOCKS = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/tutorials/sweep.md").read_text(), flags=re.DOTALL)
SWEEP = ("lr-5e-5", "lr-1e-4", "lr-2e-4")


def sweep(report: Manifest, folder: Path) -> None:
    """Three jobs, an adapter on one of their models, a student of both, and a server that answers."""
    submit, apply, compare, follow, delete, export, serve, ask, clean_up = (Shell(folder, block) for block in BLOCKS)
    with only_read_write_once("sweep", "lr-", "adapter-", "student-", "my-model"):
        with step("gvm submit", report):
            assert all(f"{name} created" in submit.output and f"\n{name} " in submit.output for name in SWEEP)
            assert "adapter" in apply.output
            until(lambda: condition("ModelsCopied", "adapter").get("reason") == "WaitingForJob", 60, "the reason")
            assert "persistentvolumeclaim/adapter-run" not in names("pvc")
        with step("kubectl wait and gvm compare", report):
            assert all(f"learningRate={rate}" in compare.output for rate in ("5e-05", "0.0001", "0.0002"))
            assert [status(name)["phase"] for name in SWEEP] == ["Succeeded"] * 3
        with step("gvm submit --wait", report):
            assert "student: Succeeded" in follow.output
            check_start("adapter", "lr-1e-4", folder)
            check_start("student", "adapter", folder)
        with step("gvm export to a claim", report):
            assert "deleted" in delete.output
            until(lambda: not any("/lr-" in name for name in names("pvc")), 120, "the sweep's claims to go")
            assert "to pvc://my-model/model" in export.output
            gvm("export", "adapter", "pvc://my-model/merged")  # with the copy of a model whose job is gone
        with step("serve", report):
            assert "successfully rolled out" in serve.output
            answer = json.loads(ask.output)["choices"][0]["message"]["content"]
            assert re.search(r"#\d+$", answer), answer
            check_export(folder)
        assert "deleted" in clean_up.output


class Shell:
    """A block of the tutorial, which runs when its output is first needed."""

    def __init__(self, folder: Path, commands: str) -> None:
        self._folder, self._commands, self._output = folder, commands, ""

    @property
    def output(self) -> str:
        """What it has printed. None of its commands may fail."""
        if not self._output:
            done = subprocess.run(
                ["bash", "-e", "-o", "pipefail", "-c", self._commands],
                cwd=self._folder,
                env=self._prepare(),
                capture_output=True,
                text=True,
                timeout=3 * START_SECONDS,
                check=False,
            )
            print(f"$ {self._commands}{done.stderr}{done.stdout}", file=sys.stderr)
            assert done.returncode == 0, f"{self._commands} ended with {done.returncode}"
            self._output = done.stdout
        return self._output

    def _prepare(self) -> dict[str, str]:
        """The repository's examples in the working directory, and the namespace as the default."""
        config = self._folder / "kubeconfig"
        if not config.exists():
            (self._folder / "examples").symlink_to(ROOT / "examples")
            config.write_text(run("kubectl", "config", "view", "--raw", "--minify", "--flatten"))
            run("kubectl", "--kubeconfig", str(config), "config", "set-context", "--current", "--namespace", NAMESPACE)
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        return {**os.environ, "KUBECONFIG": str(config), "PATH": path}


def check_start(name: str, source: str, folder: Path) -> None:
    """The learner has loaded the very weights of the other job's best model."""
    gvm("download", name, f"{name}.json", "--path", "inputs.json", folder=folder)
    gvm("download", source, source, "--path", "checkpoints/best", folder=folder)
    code = (
        "import sys, pathlib, gvm_host.model_fingerprint as f; print(f.weights_fingerprint(pathlib.Path(sys.argv[1])))"
    )
    model = json.loads((folder / f"{name}.json").read_text())["model"]
    assert (model["adapter"] or model["weights"]) == run(sys.executable, "-c", code, str(folder / source)).strip()


def check_export(folder: Path) -> None:
    """The claim has what `gvm export` writes on this machine, and the cards name the jobs."""

    def on_claim(*command: str) -> str:
        return kubectl("exec", "deployment/my-model", "--", *command)

    gvm("export", "student", "model", folder=folder)
    files = sorted(file.name for file in (folder / "model").iterdir())
    assert sorted(on_claim("ls", "/models/model").split()) == files
    local = run("sha256sum", *(str(folder / "model" / name) for name in files)).split()[::2]
    assert on_claim("sha256sum", *(f"/models/model/{name}" for name in files)).split()[::2] == local
    card = (folder / "model/README.md").read_text()
    assert "the best model of the job `adapter`" in card, card
    assert "distillation from the final model of the job `lr-2e-4` (iteration 4)" in card, card
    assert "the best model of the job `lr-1e-4`" in on_claim("cat", "/models/merged/README.md")
