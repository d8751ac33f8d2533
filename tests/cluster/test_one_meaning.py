"""One file has one meaning for `gvm run`, for `gvm validate`, and for a real API server with the operator."""

import itertools
import json
import re

from hypothesis import HealthCheck, example, given, settings
from job_cases import ROLES, job_with
from random_jobs import in_a_pod, jobs, under_gvm_run
from typer.testing import CliRunner

from gvm_api.job_file.changes import as_in_job
from gvm_api.spec import KIND
from gvm_cli.main import app
from gvm_operator.clients.cluster import ClusterError

NUMBERS = itertools.count()
NOWHERE = {f"spec/{role}/nodeSelector": {"gvm-test": "no-node-has-this"} for role in ROLES}


def config_map_of(manifest, bench, wait):
    """What the operator gives the job's pods. None if it or the API server refuses the job."""
    name = manifest["metadata"]["name"]
    try:
        bench.cluster.create(job_with({"metadata/namespace": bench.namespace}, manifest))
    except ClusterError as error:
        assert (error.code, "evaluating rule" in str(error)) == (422, False), error  # noqa: PT017
        return None
    config = None
    if wait(lambda: bench.condition(name, "Accepted"))["status"] == "True":
        wait(lambda: bench.exists("ConfigMap", f"{name}-job"))
        config = bench.cluster.get("ConfigMap", bench.namespace, f"{name}-job")
    bench.cluster.delete(KIND, bench.namespace, name)
    return config


@settings(max_examples=30, suppress_health_check=list(HealthCheck))
@given(manifest=jobs())
@example(manifest=job_with({"spec/algorithm/maxStaleness": 2}))
@example(manifest=job_with({"spec/algorithm/maxStaleness": 2, "spec/algorithm/dualClip": 3.0}))
def test_a_job_is_resolved_alike_everywhere(manifest, bench, operator, wait, tmp_path_factory):
    folder = tmp_path_factory.mktemp("job")
    manifest = job_with(NOWHERE | {"metadata/name": f"job-{next(NUMBERS)}"}, manifest)
    (file := folder / "job.yaml").write_text(json.dumps(manifest))
    validated, config = (
        CliRunner().invoke(app, ["validate", "--static", str(file)]),
        config_map_of(manifest, bench, wait),
    )
    assert (validated.exit_code == 0) == (config is not None), validated.output
    if config is None:
        return
    spec = in_a_pod(config, folder)
    assert under_gvm_run(file, folder / "local") == spec
    values = spec.model_dump(mode="json")
    values["algorithm"].setdefault("samplesPerIteration", None)
    shown = re.findall(r"^defaults of (\w+): (.*)$", validated.stdout, re.MULTILINE)
    assert "algorithm" in dict(shown)
    for section, line in shown:
        for name, text in re.findall(r"(\w+): ([\w.+-]+)(?:, |$)", line):
            assert values[section][name] is None or as_in_job(values[section][name], quotes=False) == text
