"""What must hold for the displays of any healthy run of an advised job."""

import re
import time

import pytest
from dashboards import Watched, board
from needed import NO_PROMETHEUS
from real_runs import metrics
from tools.dashboards.substitution import panels, targets


def as_watched(run) -> Watched:
    """The run as Prometheus saw it, up to the last moment at which the learner was scraped."""
    if run.prometheus is None:
        pytest.skip(NO_PROMETHEUS)
    iterations = run.prometheus.ask("query_range", query="gvm_iteration", start=run.started, end=time.time(), step=1)
    assert iterations["result"], "the learner was never scraped"
    end = max(float(moment) for moment, _ in iterations["result"][0]["values"])
    return Watched(
        prometheus=run.prometheus, start=run.started, end=end, variables={"namespace": "default", "job": "watched"}
    )


def empty_panels(seen, name):
    """Among those that the dashboard shows when it opens."""
    queries = list(targets(board(name)))
    titles = [panel["title"] for panel in panels(board(name), with_collapsed=False)]
    of_panel = {title: [query for query in queries if query.panel == title] for title in titles}
    return [title for title, wanted in of_panel.items() if len(seen.without_numbers(wanted)) == len(wanted)]


def check_displays(run):
    seen = as_watched(run)
    assert empty_panels(seen, "training") == ["Learner's MFU"]  # a CPU has no known peak
    assert empty_panels(seen, "convergence") == []
    later = Watched(prometheus=seen.prometheus, start=seen.start, end=time.time(), variables=seen.variables)
    (query,) = (target.expr for target in targets(board("convergence")) if target.panel == "By iteration")
    shown = {
        int(each["metric"]["iteration"]): float(each["values"][0][1]) for each in later.series(query, is_instant=True)
    }
    assert shown == {line["iteration"]: line["eval"]["heldout"]["accuracy"] for line in metrics(run.run_dir)}
    report = (run.run_dir / "report.html").read_text()
    assert re.findall(r"(?i)\ba loss\b|variance ratio", report + run.output) == []
