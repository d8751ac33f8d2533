"""A run in MLflow, which a resumed learner continues. MLflow's own variables choose the server and the experiment."""

import logging
import os
import re
from collections.abc import Mapping
from http import HTTPStatus
from pathlib import Path
from typing import Any

from gvm_api.errors import SpecError
from gvm_runs.disk.storage import replace_text
from gvm_trainer.records.tracker_feed import Entry, error_text

logger = logging.getLogger(__name__)

_DEFAULTS = {
    "MLFLOW_DISABLE_TELEMETRY": "true",
    "MLFLOW_SUPPRESS_PRINTING_URL_TO_STDOUT": "true",
    # MLflow would try eight times for two minutes each.
    "MLFLOW_HTTP_REQUEST_MAX_RETRIES": "1",
    "MLFLOW_HTTP_REQUEST_TIMEOUT": "15",
}
_EXPERIMENT = "gvm"
_LONGEST_NAME, _LONGEST_VALUE = 250, 6000


class MlflowRun:
    """A `TrackerRun` in MLflow.

    Args:
        name: the run's name.
        settings: its parameters by name. MLflow keeps the first value of each.
        id_file: where the run's ID is kept.

    Raises:
        ImportError: MLflow is not installed.
        SpecError: no server is set, or it rejects the credentials.
        MlflowException: the server fails.
    """

    def __init__(self, name: str, settings: Mapping[str, Any], id_file: Path) -> None:
        if not os.environ.get("MLFLOW_TRACKING_URI"):
            raise SpecError(
                "spec.learner.reportTo", "mlflow has no server", "put MLFLOW_TRACKING_URI into spec.learner.env"
            )
        for variable, value in _DEFAULTS.items():
            os.environ.setdefault(variable, value)
        from mlflow import MlflowClient
        from mlflow.exceptions import MlflowException

        try:
            self._client = MlflowClient()
        except MlflowException as error:
            raise _refusal_error(error) from None  # the error may contain a password
        self._name, self._settings, self._id_file = name, settings, id_file
        self._run_id, self.is_new = "", False
        try:
            self._open()
        except MlflowException as error:
            if _status(error) in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.BAD_REQUEST):
                raise _refusal_error(error) from None
            raise

    def finish(self, *, has_succeeded: bool) -> None:
        """End the run."""
        self._client.set_terminated(self._run_id, "FINISHED" if has_succeeded else "FAILED")

    def send(self, entry: Entry) -> None:
        """Values that the server rejects for good are dropped, or they would hold up all later ones."""
        from mlflow.entities import Metric
        from mlflow.exceptions import MlflowException

        figures, step, moment = entry
        metrics = [Metric(_name(key), value, int(1000 * moment), step) for key, value in figures.items()]
        try:
            self._client.log_batch(self._run_id, metrics=metrics, synchronous=True)
        except MlflowException as error:
            if _status(error) not in (HTTPStatus.BAD_REQUEST, HTTPStatus.NOT_FOUND):
                raise
            if self._earlier_run() is not None:
                logger.warning("MLflow rejects the values of iteration %d (%s)", step, error_text(error))
                return
            self._open()  # somebody has deleted the run
            self._client.log_batch(self._run_id, metrics=metrics, synchronous=True)

    def _open(self) -> None:
        from mlflow.entities import Param

        run = self._earlier_run()
        self.is_new = run is None
        if run is None:
            run = self._client.create_run(self._experiment(), run_name=self._name)
            replace_text(self._id_file, run.info.run_id)
        self._client.update_run(run.info.run_id, status="RUNNING")
        values = {_name(key): str(value)[:_LONGEST_VALUE] for key, value in self._settings.items()}
        new = [Param(key, value) for key, value in values.items() if key not in run.data.params]
        self._client.log_batch(run.info.run_id, params=new, synchronous=True)
        self._run_id = run.info.run_id

    def _earlier_run(self) -> Any:
        """The run that the ID file names. None if there is none, or it was deleted or belongs to another server."""
        from mlflow.exceptions import MlflowException

        if not self._id_file.exists() or not (run_id := self._id_file.read_text().strip()):
            return None
        try:
            run = self._client.get_run(run_id)
        except MlflowException as error:
            if error.error_code != "RESOURCE_DOES_NOT_EXIST":
                raise
            return None
        return run if run.info.lifecycle_stage == "active" else None

    def _experiment(self) -> str:
        from mlflow.exceptions import MlflowException

        if experiment_id := os.environ.get("MLFLOW_EXPERIMENT_ID"):
            return experiment_id
        name = os.environ.get("MLFLOW_EXPERIMENT_NAME") or _EXPERIMENT
        if (experiment := self._client.get_experiment_by_name(name)) is not None:
            return str(experiment.experiment_id)
        try:
            return str(self._client.create_experiment(name))
        except MlflowException:
            if (experiment := self._client.get_experiment_by_name(name)) is None:
                raise
            return str(experiment.experiment_id)  # another job of a sweep was faster


def _status(error: Any) -> int:
    """The HTTP status of an MlflowException."""
    return int(error.get_http_status_code())


def _refusal_error(error: Exception) -> ValueError:
    return SpecError(
        "spec.learner.reportTo",
        f"mlflow cannot start ({error_text(error)})",
        "check the MLFLOW_ variables in spec.learner.env",
    )


def _name(key: str) -> str:
    """MLflow allows few characters in a name, which must also be a normalised relative path."""
    parts = (re.sub(r"[^\w.\- ]|^\.+$", "_", part) or "_" for part in key[:_LONGEST_NAME].split("/"))
    return "/".join(parts)[:_LONGEST_NAME]
