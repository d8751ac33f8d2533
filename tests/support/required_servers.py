"""Under CI, a test that lacks its server fails instead of skipping, so that no tier passes without having run."""

import os

import pytest
from needed import NO_CLUSTER, NO_PROMETHEUS, NO_S3


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    report = yield
    is_ci = os.environ.get("CI", "").lower() not in ("", "0", "false")
    if is_ci and report.skipped and isinstance(report.longrepr, tuple):
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if reason in (NO_CLUSTER, NO_PROMETHEUS, NO_S3):
            report.outcome, report.longrepr = "failed", f"{reason}. CI is set, so the test may not be skipped."
    return report
