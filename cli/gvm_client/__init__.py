"""Run jobs from Python, on this machine or in a cluster; see docs/python-client.md.

Example:
    import gvm_client

    job = gvm_client.submit("arithmetic.yaml")
    job.wait(timeout=3600)
    job.metrics()[-1]["accept_rate"]
    job.download("model")
"""

from gvm_api.load import InvalidJobError
from gvm_client.job import Job, JobError
from gvm_client.submitting import attach, submit, upload

__all__ = ["InvalidJobError", "Job", "JobError", "attach", "submit", "upload"]
