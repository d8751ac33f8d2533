"""The variables with which a job's own code is run outside the learner."""

import os

from gvm_api.spec import GVMTrainingJob
from gvm_host.user_code import code_folder


def learner_variables(job: GVMTrainingJob) -> dict[str, str]:
    """This process's variables, with those that the job gives its learner."""
    variables = {entry["name"]: str(entry["value"]) for entry in job.spec.learner.env if "value" in entry}
    paths = map(str, filter(None, [code_folder(job), variables.get("PYTHONPATH"), os.environ.get("PYTHONPATH")]))
    return variables | dict(os.environ) | {"PYTHONPATH": os.pathsep.join(paths)}
