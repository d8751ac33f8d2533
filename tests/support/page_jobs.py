"""The job that the reader of a page has after each of its YAML snippets."""

import re
from pathlib import Path

import yaml

ROOT = Path(__file__).parents[2]
RECOMMENDED = {
    "apiVersion": "gvm.rlhflow.dev/v1alpha1",
    "kind": "GVMTrainingJob",
    "metadata": {"name": "shown"},
    "spec": {"model": {"path": "policy"}, "dataset": {"path": "train.jsonl"}},
}
_STEP = re.compile(r"```yaml\n(.*?)```|cp (examples/\S+\.yaml) job\.yaml", re.DOTALL)
_REPLACED = re.compile(r"^  (\w+):.*# replaces the whole section$", re.MULTILINE)
_REMOVED = re.compile(r"^  (\w+):.*# remove (\w+)", re.MULTILINE)


def jobs_of_a_reader(page, job=RECOMMENDED):
    """A whole job or a copied example starts anew. Other snippets add up, unless the page says that they do not."""
    for block, copied in _STEP.findall(page):
        shown = yaml.safe_load(block or (ROOT / copied).read_text())
        if "spec" not in shown or shown.get("kind") not in (None, "GVMTrainingJob"):
            continue
        kept = {name: section for name, section in job["spec"].items() if name not in _REPLACED.findall(block)}
        for name, field in _REMOVED.findall(block):
            kept[name] = {key: value for key, value in kept[name].items() if key != field}
        changed = shown if "kind" in shown else merged(job | {"spec": kept}, shown)
        yield changed
        if "The snippets below are independent of each other" not in page:
            job = changed


def merged(below, over):
    if not isinstance(below, dict) or not isinstance(over, dict):
        return over
    return below | {key: merged(below.get(key), value) for key, value in over.items()}
