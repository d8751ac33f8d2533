"""PromQL for the dashboards: which series to select, and the few forms of query that they need.

Knows neither panels nor what a metric means. A process may be scraped under a new address after a restart, so
everything is aggregated over the labels that a scrape adds.

An iteration takes between seconds and hours, and two points of a graph lie between a second and hours apart. Each form
is right for all of these: `ratio` for counters that move once per iteration, `rate` for those that move all the time,
and `peak` or `rises` for events. Totals and last values never use the distance between points.
"""

from dataclasses import dataclass

_WINDOW = "$window"
"""Time over which values that change once per iteration are averaged."""

SCRAPES = "$__rate_interval"
"""The same for values that change all the time: as short as the scrape interval allows."""

_RANGE = "$__range"
"""The whole time range of the dashboard."""

_STEP = "$__interval"
"""Time between two points of a graph, which depends on the range and on the panel's width."""

_RECENT, _SEARCH_STEP = "10m", "5m"
"""The search for the latest iterations uses overlapping windows. Shorter steps would make long ranges slow."""

_LONGEST_ITERATION = "1d"
_LONGEST_OUTAGE = "1h"
"""How far back a value is looked up for comparison, if its process was not scraped in between."""

EACH_JOB = ("namespace", "job")
JOB_NAME = "{{namespace}}/{{job}}"
"""Labels that identify a job, and its name in a legend."""


@dataclass(frozen=True, slots=True)
class Scope:
    """The jobs that a dashboard shows.

    Example:
        Scope('job="$job"').newest("gvm_accuracy", "set") == 'max by (set) (gvm_accuracy{job="$job"})'
    """

    matchers: str

    def of(self, metric: str, *more: str) -> str:
        """The series of a metric, optionally restricted by further matchers."""
        return f"{metric}{{{', '.join((self.matchers, *more))}}}"

    def newest(self, metric: str, *by: str, where: tuple[str, ...] = ()) -> str:
        """A gauge."""
        return f"max{_by(by)}({self.of(metric, *where)})"

    def headings(self) -> str:
        """1 for each job, with its `JobStatus.heading` in the label `phase`."""
        phase = f"{self.newest('gvm_job_phase', *EACH_JOB, 'phase')} == 1"
        ended = self.newest("gvm_job_phase", *EACH_JOB, where=('phase="Succeeded"',))
        collapsed = f"{ended} * {self.newest('gvm_job_collapsed', *EACH_JOB)} == 1"
        return f'(label_replace({collapsed}, "phase", "Collapsed", "", "") or on (namespace, job) {phase})'

    def total(self, metric: str, *by: str) -> str:
        """A gauge, summed over processes or jobs."""
        return f"sum{_by(by)}({self.of(metric)})"

    def peak(self, metric: str, *by: str) -> str:
        """A gauge's highest value since the previous point, so that a long range hides no short event."""
        series = self.of(metric)
        return f"max{_by(by)}(max_over_time({series}[{_STEP}]) or {series})"

    def mean_total(self, metric: str, *by: str) -> str:
        """A gauge's mean since the previous point, summed over the current processes.

        For gauges that swing within an iteration, which evenly spaced points could always meet in the same stage.
        """
        series = self.of(metric)
        return f"sum{_by(by)}((avg_over_time({series}[{_STEP}]) or {series}) and {series})"

    def last_known(self, metric: str, *by: str) -> str:
        """A gauge, or else its last value in the time range."""
        recent = self._last_minute(metric, by)
        return f"({self.newest(metric, *by)} or on () {recent} or on () last_over_time({recent}[{_RANGE}:1m]))"

    def last_in_range(self, metric: str, *where: str) -> str:
        """The last value of each series of a gauge in the time range, with the labels of its scrape."""
        return f"last_over_time({self.of(metric, *where)}[{_RANGE}])"

    def last_active(self, metric: str, label: str, *where: str) -> str:
        """The series that are 1, or else those that last were in the time range."""
        current, recent = self.newest(metric, label, where=where), self._last_minute(metric, (label,), where)
        moments = f"max_over_time((time() * ({recent} == 1))[{_RANGE}:1m])"
        return f"({current} == 1) or on () ({recent} == 1) or on () ({moments} == scalar(max({moments})))"

    def last_turn(self, metric: str, label: str, *where: str) -> str:
        """The same among series that take turns at being 1, of which two processes may have different ones."""
        return f"topk(1, {self.last_active(metric, label, *where)})"

    def _last_minute(self, metric: str, by: tuple[str, ...], where: tuple[str, ...] = ()) -> str:
        return f"max{_by(by)}(last_over_time({self.of(metric, *where)}[1m]))"

    def rate(self, metric: str, *by: str) -> str:
        """Increase per second of a counter that moves all the time."""
        return f"sum{_by(by)}(rate({self.of(metric)}[{SCRAPES}]))"

    def quantile(self, q: float, metric: str, *by: str) -> str:
        """A quantile of a histogram of requests, whose name is given without `_bucket`."""
        return f"histogram_quantile({q:g}, {self.rate(f'{metric}_bucket', 'le', *by)})"

    def increase(self, metric: str, *by: str, where: tuple[str, ...] = ()) -> str:
        """A counter's increase over the time range."""
        return f"sum{_by(by)}(increase({self.of(metric, *where)}[{_RANGE}]))"

    def ratio(self, metric: str, *by: str, per: str) -> str:
        """A counter's increase divided by that of the counter `per`, which one process raises at the same moment.

        The value is that of the iterations that ended within the window, or else of the latest ones. There is
        none unless the process is running and has counted something.
        """
        windowed, latest = (
            self._ratio(metric, by, per, _WINDOW),
            self._latest_ratio(metric, by, per, _LONGEST_ITERATION),
        )
        return f"(({windowed} or on () {latest}) and on () {self.total(per)} > 0)"

    def last_ratio(self, metric: str, *, per: str) -> str:
        """The same for the latest iterations alone, also after the process has ended."""
        return self._latest_ratio(metric, (), per, _LONGEST_ITERATION, _RANGE)

    def _latest_ratio(self, metric: str, by: tuple[str, ...], per: str, *spans: str) -> str:
        recent = self._ratio(metric, by, per, _RECENT)
        return " or on () ".join((recent, *(f"last_over_time({recent}[{span}:{_SEARCH_STEP}])" for span in spans)))

    def _ratio(self, metric: str, by: tuple[str, ...], per: str, window: str) -> str:
        # increase() extrapolates a counter that starts at 0 less than the others, which would distort their ratio.
        # delta() treats all alike, but is wrong across a reset.
        above, below = f"{self.of(metric)}[{window}]", f"{self.of(per)}[{window}]"
        quotient = f"sum{_by(by)}(delta({above})) / on () group_left () (sum(delta({below})) > 0)"
        return f"({quotient} unless on () resets({below}) > 0)"

    def iteration_mean(self, histogram: str) -> str:
        """The mean of a histogram that is filled once per iteration. See `ratio`."""
        return self.ratio(f"{histogram}_sum", per=f"{histogram}_count")

    def iteration_shares(self, histogram: str) -> str:
        """The share of its values up to each bound `le`."""
        return self.ratio(f"{histogram}_bucket", "le", per=f"{histogram}_count")

    def iteration_quantile(self, q: float, histogram: str) -> str:
        """A quantile of its values."""
        return f"histogram_quantile({q:g}, {self.iteration_shares(histogram)})"

    def rises(self, metric: str, *where: str) -> str:
        """Positive for each job whose gauge has risen since the previous point.

        The first part finds a rise between two scrapes of that time. The second finds one across its beginning, or
        across a change of the process that reports it.
        """
        series, by = self.of(metric, *where), _by(EACH_JOB)
        highest, before = f"max{by}(max_over_time({series}[{_STEP}]))", f"max{by}({_before_step(series)})"
        return f"sum{by}(increase({series}[{_STEP}])) > 0 or {highest} - {before} > 0"

    def resets(self, metric: str) -> str:
        """Positive for each job whose counter was reset since the previous point, in the same two parts."""
        series = self.of(metric)
        fall = f"{_before_step(series)} - min_over_time({series}[{_STEP}])"
        return f"max{_by(EACH_JOB)}(resets({series}[{_STEP}]) > 0 or {fall} > 0)"


def hours(gauge: str, *by: str) -> str:
    """Integral of a gauge over the time range in hours, from its value in each minute."""
    return f"sum{_by(by)}(sum_over_time(({gauge})[{_RANGE}:1m])) / 60"


def or_word(series: str, label: str, word: str) -> str:
    """The series, or else one with `word` in its label. A panel that shows names ignores its text for no value."""
    return f'{series} or on () label_replace(vector(1), "{label}", "{word}", "", "")'


def over_jobs(gauge: str) -> str:
    """A sum over jobs, which is 0 if the operator is scraped and has none."""
    return f"sum({gauge}) or 0 * count(gvm_operator_last_resync_timestamp_seconds)"


ONE_JOB = Scope('namespace="$namespace", job="$job"')
CHOSEN_NAMESPACES = Scope('namespace=~"$namespace", job!~"gvm-transfer-......"')
"""Without the temporary jobs through which `gvm upload` asks for the operator's image."""


def _before_step(series: str) -> str:
    return f"last_over_time({series}[{_LONGEST_OUTAGE}] offset {_STEP})"


def _by(labels: tuple[str, ...]) -> str:
    return f" by ({', '.join(labels)}) " if labels else ""
