"""Loading job files: an invalid file is refused in one line with the file name, the line and the fix."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from gvm_api.load import InvalidJobError, load_job, one_line, parse_job

JOB = """\
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata: {name: arithmetic}
spec:
  model: {path: policy}
  dataset: {path: train.jsonl}
"""
HEAD = "\n".join(JOB.splitlines()[:3]) + "\n"
WRITE_ONE = "write exactly one object of kind GVMTrainingJob, apiVersion gvm.rlhflow.dev/v1alpha1"

BAD_FILES: list[tuple[str, bytes, str]] = [
    ("empty", b"", f"contains 0 documents; {WRITE_ONE}"),
    ("only comments", b"# nothing\n---\n---\n", f"contains 0 documents; {WRITE_ONE}"),
    ("two documents", JOB.encode() + b"---\n" + JOB.encode(), f"contains 2 documents; {WRITE_ONE}"),
    ("a list", b"- a\n- b\n", f"contains a list; {WRITE_ONE}"),
    ("a text", b"hello\n", f"contains a str; {WRITE_ONE}"),
    ("binary", bytes(range(256)), "line 2 is not UTF-8 text"),
    ("latin-1", f"{JOB}# Größe".encode("latin-1"), "line 7 is not UTF-8 text"),
    ("a null character", b"a: \x00", "is not valid YAML (unacceptable character #x0000"),
    ("a tab", b"metadata:\n\tname: x\n", "line 2: is indented with a tab; use spaces"),
    ("an open bracket", b"a: [1,\n", "line 2: expected the node content"),
    ("a key twice", HEAD.encode() + b"spec: {}\nspec: {}\n", "line 5: key 'spec' is given twice; remove one"),
    ("a nested key twice", b"spec:\n  model:\n    path: a\n    path: b\n", "line 4: key 'path' is given twice"),
    ("a key that is a number", b"spec:\n  1: x\n", "line 2: key '1' is not a string; write it in quotes"),
    ("a key that YAML takes for true", b"spec:\n  on: x\n", "line 2: key 'on' is not a string; write it in quotes"),
    ("a key that is a list", b"? [a]\n: x\n", "line 1: key 'sequence' is not a string"),
    ("an object of Python's", b"a: !!python/object:os.system x\n", "line 1: could not determine a constructor"),
    ("a set", b"a: !!set {b}\n", "line 1: could not determine a constructor"),
    ("a tag on what does not fit", b"a: !!int x\n", "is not valid YAML (invalid literal for int()"),
    ("an absurd number", b"a: " + b"9" * 5000, "line 1: the number has more than 400 digits"),
    ("an absurd number in base 60", b"a: 1" + b":1" * 5000, "line 1: the number has more than 400 digits"),
    ("no-break spaces as indentation", JOB.replace("  ", "\xa0" * 2).encode(), "line 5: has a special space (U+00A0)"),
    ("a no-break space after a key", JOB.replace("kind: ", "kind:\xa0").encode(), "line 2: has a special space"),
    ("nested too deeply", b"[" * 5_000, "line 1: lists and objects are nested more than 64 levels deep"),
    ("enormous", b"a: " + b"x" * 2**20, "is larger than 1048576 bytes at line 1; give the path of a job file"),
]


@pytest.mark.parametrize(("name", "content", "message"), BAD_FILES, ids=[name for name, _, _ in BAD_FILES])
def test_malformed_job_file_is_refused_in_one_line(tmp_path: Path, name: str, content: bytes, message: str) -> None:
    path = tmp_path / "job.yaml"
    path.write_bytes(content)
    with pytest.raises(InvalidJobError) as raised:
        load_job(path)
    (problem,) = raised.value.problems
    assert problem.startswith(f"{path}: {message}"), problem
    assert "\n" not in problem


def test_a_missing_file_and_a_folder_are_refused_by_path(tmp_path: Path) -> None:
    for path, reason in ((tmp_path / "no.yaml", "No such file or directory"), (tmp_path, "Is a directory")):
        with pytest.raises(
            InvalidJobError, match=f"^{path}: cannot be read .*{reason}.*; give the path of a job file$"
        ):
            load_job(path)


def test_an_endless_file_is_not_read_to_its_end() -> None:
    with pytest.raises(InvalidJobError, match="is larger than 1048576 bytes"):
        load_job(Path("/dev/zero"))


def test_wrong_kind_and_api_version_are_named_with_the_right_ones() -> None:
    text = JOB.replace("v1alpha1", "v1").replace("kind: GVMTrainingJob", "kind: Job")
    with pytest.raises(InvalidJobError) as raised:
        parse_job(text, source="job.yaml")
    assert raised.value.problems == [
        "apiVersion: 'gvm.rlhflow.dev/v1' is not valid; input should be 'gvm.rlhflow.dev/v1alpha1'",
        "kind: 'Job' is not valid; input should be 'GVMTrainingJob'",
    ]


def test_json_a_byte_order_mark_anchors_and_merge_keys_are_read() -> None:
    merged = HEAD + (
        "spec:\n  model: {path: policy}\n  dataset: &rows {path: a.jsonl, limit: 5}\n"
        "  evaluation:\n    datasets:\n    - {<<: *rows, name: held-out, limit: 7}\n"
    )
    (dataset,) = parse_job(merged, source="x").spec.evaluation.datasets
    assert (dataset.path, dataset.limit, dataset.name) == ("a.jsonl", 7, "held-out")
    assert parse_job("\ufeff" + JOB, source="x") == parse_job(JOB, source="x")
    as_json = (
        '{"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "arithmetic"},'
        ' "spec": {"model": {"path": "policy"}, "dataset": {"path": "train.jsonl"}}}'
    )
    assert parse_job(as_json, source="x") == parse_job(JOB, source="x")


def test_recursive_yaml_alias_is_refused() -> None:
    with pytest.raises(InvalidJobError, match=r"line 5: \*self is used inside itself"):
        parse_job(HEAD + "spec: &self\n  model: *self\n", source="x")


def test_values_are_read_as_kubernetes_reads_them() -> None:
    text = JOB + "  learner: {learningRate: 1e-5}\n  algorithm: {clipHigh: 2E-1}\n"
    text = text.replace("{path: policy}", "{path: policy, revision: 2024-01-31}")
    spec = parse_job(text, source="x").spec
    assert spec.learner.learning_rate == 1e-5
    assert spec.algorithm.clip_high == 0.2
    assert spec.model.revision == "2024-01-31"


def test_a_commit_that_looks_like_a_number_has_to_be_quoted() -> None:
    with pytest.raises(InvalidJobError, match=r"^spec\.model\.revision: 12345000000\.0 is not valid; .*valid string"):
        parse_job(JOB.replace("{path: policy}", "{path: policy, revision: 12345e6}"), source="x")


@given(st.text(max_size=3000), st.integers(10, 500))
def test_one_line_helper_respects_its_limit_and_keeps_short_texts(text: str, limit: int) -> None:
    line = one_line(text, limit)
    assert len(line) <= limit
    assert "\n" not in line
    assert line == " ".join(text.split()) or "…" in line


@given(st.text(max_size=200))
def test_no_text_crashes_the_loader(text: str) -> None:
    with pytest.raises(InvalidJobError):
        parse_job(text, source="x")


def with_suspend_as_it_was(**spec: Any) -> str:
    run_policy = {"suspend": True, "backoffLimit": 5}
    base = {"model": {"path": "m"}, "dataset": {"path": "d.jsonl"}}
    head = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "a"}}
    return json.dumps({**head, "spec": {**base, "runPolicy": run_policy, **spec}})


def test_job_recorded_by_an_earlier_release_still_loads(tmp_path: Path) -> None:
    (tmp_path / "job.yaml").write_text(with_suspend_as_it_was())
    spec = load_job(tmp_path / "job.yaml", is_recorded=True).spec
    assert (spec.suspend, spec.run_policy.backoff_limit) == (True, 5)
    (tmp_path / "job.yaml").write_text(with_suspend_as_it_was(runPolicy=7))
    with pytest.raises(InvalidJobError, match=r"spec\.runPolicy"):
        load_job(tmp_path / "job.yaml", is_recorded=True)


def test_rules_about_several_fields_do_not_apply_to_a_recorded_job(tmp_path: Path) -> None:
    """A later release may add rules that a running job violates."""
    (tmp_path / "job.yaml").write_text(
        with_suspend_as_it_was(
            runPolicy={}, learner={"processesPerNode": 1, "resources": {"limits": {"nvidia.com/gpu": 8}}}
        )
    )
    assert load_job(tmp_path / "job.yaml", is_recorded=True).spec.learner.resources.num_gpus == 8
    with pytest.raises(InvalidJobError, match="does not match the 8 GPUs"):
        load_job(tmp_path / "job.yaml")


def test_a_learner_ignores_fields_of_a_later_operator(tmp_path: Path) -> None:
    later = "  storage: {compress: true, keepLast: 7}\n  learner: {image: x, later: {deep: 1}}\n"
    (tmp_path / "job.yaml").write_text(JOB + later)
    assert load_job(tmp_path / "job.yaml", is_recorded=True, skips_unknown=True).spec.storage.keep_last == 7
    with pytest.raises(InvalidJobError, match=r"spec\.storage\.compress: unknown field"):
        load_job(tmp_path / "job.yaml", is_recorded=True)


def aliases(first: str, levels: int, *, merged: bool = False) -> str:
    lines = [f"      a0: &a0 {first}\n"]
    for level in range(1, levels):
        repeated = "[" + ", ".join([f"*a{level - 1}"] * 9) + "]"
        lines.append(f"      a{level}: &a{level} " + (f"{{<<: {repeated}}}\n" if merged else f"{repeated}\n"))
    return f"{JOB}  learner:\n    deepspeed:\n" + "".join(lines)


DEEPER_BY_ALIASES = JOB + "".join(f"a{n}: &a{n} {'[' * 30}{f'*a{n - 1}' if n else ''}{']' * 30}\n" for n in range(9))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (aliases("[x, x, x]", 30), r"line 13: with the alias \*a3, the job has more than 20000 keys and values"),
        (aliases("{x: 1}", 30, merged=True), r"line 13: with the alias \*a3"),
        (aliases("x" * 10**5, 3), r"line 11: with the alias \*a1, .* or 1048576 characters"),
        (DEEPER_BY_ALIASES, "line 9: lists and objects are nested more than 64 levels deep"),
        (JOB + "".join(f"{' ' * n}a:\n" for n in range(999)), "line 71: lists and objects are nested"),
        (JOB + "a: [" + "1, " * 10**5, "line 7: the job has more than 20000 keys and values"),
    ],
    ids=["aliases", "merge keys", "a long text", "deep by aliases", "deep", "wide"],
)
def test_yaml_beyond_a_limit_is_refused_with_its_line(text: str, message: str) -> None:
    with pytest.raises(InvalidJobError, match=f"^x: {message}"):
        parse_job(text, source="x")


def test_the_deepest_and_the_largest_job_can_be_read_from_its_record() -> None:
    options = {"deep": json.loads("[" * 60 + "]" * 60), "wide": [0] * 19_900}
    job = parse_job(with_suspend_as_it_was(learner={"deepspeed": options}), source="x")
    assert parse_job(job.model_dump_json(), source="x", is_recorded=True).spec == job.spec


SAVED = {
    "UTF-16, as PowerShell writes it": JOB.encode("utf-16"),
    "Windows line ends": JOB.replace("\n", "\r\n").encode("utf-8-sig"),
    "tabs after values and on empty lines": JOB.replace("\n", "\t\n\t\n").replace("kind: ", "kind:\t").encode(),
    "a tab before a comment": JOB.replace("\n", "\t# why\n").encode(),
    "JSON with tabs": json.dumps(yaml.safe_load(JOB), indent="\t").encode(),
    "sections that are commented out": f"{JOB}  reward:\n#   type: exact\n  evaluation:\n    datasets:\n".encode(),
}


@pytest.mark.parametrize("content", SAVED.values(), ids=SAVED)
def test_a_file_as_people_save_it_is_the_same_job(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "job.yaml").write_bytes(content)
    assert load_job(tmp_path / "job.yaml") == parse_job(JOB, source="x")
