"""Runs each earlier release beside this checkout: `python tests/release/differential/compare.py [KIND ...]`.

An input that worked in a release must give the same result now. A difference fails, unless corrections.py lists it, or
a warning names a setting which is then shown to give the earlier result. It needs the repository's history, and keeps
the releases and their results in build/releases.
"""

import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

import corrections
import inputs

ROOT, PROBE = Path(__file__).resolve().parents[3], Path(__file__).resolve().with_name("probe.py")
BUILD = ROOT / "build/releases"
RELEASES = {
    "0.1.0": "044feada",
    "0.2.0": "2228db17",
    "0.4.0": "b76bca0a",
    "0.5.0": "aa86fae7",
    "0.6.0": "2e840309",
    "0.7.0": "c27b528d",
    "0.8.0": "8dfedd3c",
    "0.9.0": "8eca9fe7",
    "0.10.0": "a0ce193b",
    "0.11.0": "3e771b7d",
}
WITHOUT_TOOLS = ("0.1.0", "0.2.0")
FORMER_PACKAGES = ["pebble==5.2.3"]
KINDS = ("signatures", "calls", "rows", "answers")
SETTINGS = {
    "plain for": {"signature": "plain"},
    "trl for": {"signature": "trl"},
    "dataset.showTools": {"showTools": False},
    **{
        f"arguments: {{{name}: null}}": {"arguments": {name: None}}
        for name in ("prompt", "prompts", "question", "extra_info", "data_source")
    },
}
"""By the words with which a warning names them."""


def main(kinds):
    if unknown := set(kinds) - set(KINDS):
        raise SystemExit(f"{min(unknown)} is no kind of input; choose from {', '.join(KINDS)}")
    if num_failures := sum(map(compare, kinds)):
        raise SystemExit(f"{num_failures} results differ from an earlier release, and are no listed corrections")


def compare(kind):
    """Print how each release differs, and return the number of unexplained differences."""
    cases = list(getattr(inputs, kind)())
    current, num_failures = results(ROOT, kind, cases), 0
    advised = results_as_advised(kind, cases, current)
    for version, commit in RELEASES.items():
        if kind == "calls" and version in WITHOUT_TOOLS:
            continue
        counts, earlier = Counter(), results_of_release(commit, kind, cases)
        for index, (case, before, now) in enumerate(zip(cases, earlier, current, strict=True)):
            reason = explanation(kind, case, before, now, advised.get(index, {}))
            counts[reason or "UNEXPLAINED"] += 1
            if reason is None:
                print(f"{version}: {case}\n    then {before['value']!r}\n    now  {now.get('value', now)!r}")
        print(f"{kind}, {version}:", *(f"{count:6} {reason}" for reason, count in counts.most_common()), sep="\n")
        if counts["same"] < len(cases) / 4:
            raise SystemExit(f"probe.py does not work with {version}: {earlier[0]}")
        num_failures += counts["UNEXPLAINED"]
    return num_failures


def explanation(kind, case, before, now, advised):
    if "error" in before:
        return "did not work in that release"
    if "error" in now:
        return None
    if is_same(before, now):
        return "same"
    if "value" in advised and is_same(before, advised):
        return "same with the setting that a warning names"
    correction = getattr(corrections, kind)
    reasons = (correction(case, before["value"], each["value"]) for each in (now, advised) if "value" in each)
    return next((f"corrected: {reason}" for reason in reasons if reason), None)


def is_same(first, second):
    """Compares JSON, because in Python 1 equals both 1.0 and True."""
    return json.dumps(first["value"], sort_keys=True) == json.dumps(second["value"], sort_keys=True)


def results_as_advised(kind, cases, current):
    """By index, the results of the cases that get a warning, with the settings that it names."""
    advised = {}
    for index, (case, result) in enumerate(zip(cases, current, strict=True)):
        named = [each for words, each in SETTINGS.items() if words in " ".join(result.get("warnings", ()))]
        if named:
            advised[index] = case | {"settings": {name: value for each in named for name, value in each.items()}}
    return dict(zip(advised, results(ROOT, kind, list(advised.values())), strict=True))


def results_of_release(commit, kind, cases):
    probe = hashlib.sha256(PROBE.read_bytes() + (ROOT / "requirements/cpu.txt").read_bytes()).hexdigest()[:12]
    file = unpacked(commit) / f"{kind}-{probe}.json"
    known = json.loads(file.read_text()) if file.exists() else {}
    missing = [case for case in cases if json.dumps(case) not in known]
    known |= zip(map(json.dumps, missing), results(file.parent, kind, missing), strict=True)
    file.write_text(json.dumps(known))
    return [known[json.dumps(case)] for case in cases]


def unpacked(commit):
    if not (BUILD / commit).exists():
        BUILD.mkdir(parents=True, exist_ok=True)
        folder = Path(tempfile.mkdtemp(dir=BUILD))
        archive = ["git", "archive", "--output", folder / "source.zip", commit, ":(glob)*/gvm_*/**"]
        if subprocess.run(archive, cwd=ROOT).returncode:
            raise SystemExit(f"this clone lacks the release {commit}; run git fetch --unshallow")
        shutil.unpack_archive(folder / "source.zip", folder)
        install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", folder / "trainer"]
        subprocess.run([*install, *FORMER_PACKAGES], check=True)
        folder.rename(BUILD / commit)
    return BUILD / commit


def python_path(source):
    """The code folders of a release or a clone. Up to 0.6.0, there were two."""
    return os.pathsep.join(sorted({str(package.parents[1]) for package in source.glob("*/gvm_*/__init__.py")}))


def results(source, kind, cases):
    environment = os.environ | {"PYTHONPATH": python_path(source)}
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "inputs.json").write_text(json.dumps(cases))
        command = [sys.executable, PROBE, kind, "inputs.json", "results.json"]
        done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=1800)
        if done.returncode:
            raise SystemExit(done.stderr)
        return json.loads(Path(folder, "results.json").read_text())


if __name__ == "__main__":
    main(sys.argv[1:] or KINDS)
