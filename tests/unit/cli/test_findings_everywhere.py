"""A model that always gives the same answer, as terminal, status, report, live page and model card show it."""

import io
import json
from collections import defaultdict
from datetime import UTC, datetime
from html import escape
from types import SimpleNamespace

import pytest
from health_records import iteration, job_spec, scores
from live_run import poll
from rich.console import Console

from gvm_allocator.live.run_record import RunRecord
from gvm_api.iteration import IterationRecord
from gvm_api.progress import Progress
from gvm_api.status import JobStatus
from gvm_cli.export import card
from gvm_cli.records.run import read_run
from gvm_cli.report import page
from gvm_cli.run.display import Display
from gvm_cli.run.results import closing_rows, closing_table
from gvm_cli.status.view import detail
from gvm_operator.decision import conditions, reports
from gvm_runs.directory import RunDirectory
from gvm_runs.display.before_and_after import before_and_after
from gvm_runs.verdicts.judgement import findings

SPEC = job_spec(evaluation={"datasets": [{"name": "heldout", "path": "e"}]})
LINES = [
    IterationRecord(iteration=0, step=0, eval=scores(0.0)),
    iteration(1, eval=scores(7 / 24, given=1.0)),
]
FINDING = (
    "The model gives nearly the same answer to every prompt: 100 % of the responses to 24 prompts of heldout after "
    "iteration 1 say 'billing'; always answering 'technical' would score 0.417."
)
VERDICT = "higher, but with nearly the same answer to every prompt"


def write_lines(files, lines):
    files.metrics.write_text("".join(f"{line.to_json()}\n" for line in lines))


@pytest.fixture
def files(tmp_path):
    files = RunDirectory(tmp_path)
    job = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "tickets"}}
    files.job.write_text(json.dumps(job | {"spec": SPEC.model_dump(mode="json", exclude_unset=True)}))
    write_lines(files, LINES)
    return files


def card_of(files, lines, iteration):
    base = SimpleNamespace(path="m", is_on_hub=False, revision=None)
    chosen = SimpleNamespace(iteration=iteration, role="")
    return card.model_card(files, SPEC, lines, chosen, base, name="tickets", form="merged", notes=[])


def test_table_report_and_card_show_the_finding_and_no_improvement(files):
    run = read_run(files.path)
    table = " ".join(closing_rows(files, run.job, LINES, report="", peak_memory_bytes=0).values())
    report = page.render(run, defaultdict(tuple), [], before_and_after(files, LINES), arguments="run")
    for text, finding in ((table, FINDING), (report, escape(FINDING)), (card_of(files, LINES, 1), FINDING)):
        assert finding in text
        assert VERDICT in text
        assert "improvement" not in text


def test_a_finding_does_not_stretch_the_table_in_a_pipe():
    console = Console(record=True, width=10_000)
    console.print(closing_table({"warning": FINDING}))
    assert max(map(len, console.export_text().splitlines())) <= 100 < len(FINDING)


def test_the_live_page_follows_the_findings_also_when_the_run_goes_back(files):
    record = RunRecord(files.path)
    first = poll(record).finding_texts[0]
    assert first.startswith(FINDING)
    assert json.loads(record.evaluations()[1])["sets"]["heldout"]["verdict"] == VERDICT
    write_lines(files, [*LINES, iteration(2, eval=scores(0.9))])
    assert poll(record, after=1).finding_texts == ()
    assert "gvm samples tickets -n default --eval" in first
    write_lines(files, [*LINES, iteration(2, eval=scores(0.9)), iteration(2)])
    assert poll(record, after=1).finding_texts[0].startswith(FINDING)


def test_the_terminal_prints_a_finding_once(files):
    write_lines(files, [*LINES, iteration(2), iteration(3, eval=scores(0.9))])
    out = io.StringIO()
    Display(console=Console(file=out), run_dir=files.path, spec=SPEC).show(JobStatus(), None)
    assert out.getvalue().count(FINDING) == 1


def test_gvm_status_shows_the_findings_below_the_figures():
    now, report = datetime.now(UTC), Progress(phase="Running", findings=findings(SPEC, LINES))
    reported = conditions.apply_verdicts((), reports.verdicts(JobStatus(), report), now=now, generation=1)
    job = {"metadata": {"name": "a", "namespace": "b"}, "status": JobStatus(conditions=reported).model_dump()}
    console = Console(record=True, width=1000)
    console.print(detail(job, [], now))
    assert console.export_text().splitlines()[2].startswith(f"warning: {FINDING}")


def test_a_card_judges_its_own_checkpoint_and_quotes_neither_markup_nor_training_data(files):
    first = iteration(1, eval=scores(0.3, given=1.0, answer="<b>[a](http://b)"), causes={"other_form": 0.4})
    lines = [first, iteration(2, eval=scores(0.9), prompts=128)]
    text = card_of(files, lines, 1)
    assert r"say '\<b\>\[a\](http\://b)'" in text
    assert "rejects responses that look correct" in text
    assert "'Yes.'" not in text
    assert "Warning" not in card_of(files, lines, 2)
