"""Makes a container image of an earlier release refuse a job that it would only run in part. Pure.

A learner skips fields that it does not know, because a later operator writes all of its defaults into the job file. So
the check comes with the command, and uses only what every release has.
"""

from collections.abc import Iterator

from pydantic import BaseModel

from gvm_api import env
from gvm_api.job_file import changes
from gvm_api.spec import JobSpec
from gvm_api.spec.affects import Affects, declared_effect
from gvm_api.spec.policies import BUILT_IN

_REFUSE = f"""import importlib.util, os, pathlib, runpy, sys, typing
def refuse(what):
    message = '{env.INVALID_INPUT}spec.learner.image: is of an earlier release, which does not know ' + what
    message += '; build it again on the current image'
    pathlib.Path(os.environ.get('{env.TERMINATION_LOG}', '/dev/termination-log')).write_text(message)
    sys.exit(message)
"""
_LAUNCH = """from gvm_api.spec import JobSpec
def fields(kind):
    named = {field.alias: field.annotation for field in getattr(kind, 'model_fields', {}).values()}
    return named or {name: inner for member in typing.get_args(kind) for name, inner in fields(member).items()}
def is_known(path, kind=JobSpec):
    name, _, rest = path.partition('.')
    return name in fields(kind) and (not rest or is_known(rest, fields(kind)[name]))
unknown = [path for path in settings if not is_known(path)]
unknown = [path for path in unknown if path.rpartition('.')[0] not in unknown]
if policy and importlib.util.find_spec('gvm_api.spec.policies'):
    if policy not in importlib.import_module('gvm_api.spec.policies').BUILT_IN:
        unknown.append('allocation.policy: ' + policy)
if unknown:
    refuse(', '.join(unknown))
runpy.run_module('gvm_trainer.launch', run_name='__main__', alter_sys=True)
"""


def learner_command(spec: JobSpec) -> list[str]:
    """Start the learner, unless it lacks the job's policy, or a field that the job sets and that affects its results.

    New values of other fields need no check, because a learner refuses a value that it does not know.
    """
    policy = spec.allocation.policy if spec.allocation.policy in BUILT_IN else ""  # others come from plug-ins
    settings = set(_settings(spec)) - {"algorithm.samplesPerIteration"}  # the job file has the batch in two factors too
    facts = f"settings, policy = {sorted(settings)!r}, {policy!r}\n"
    return ["python", "-c", _REFUSE + facts + _LAUNCH]


def module_command(module: str, feature: str) -> list[str]:
    """Run a module that is only there since the release that has the feature."""
    check = f"try:\n    import {module}\nexcept ModuleNotFoundError as error:\n"
    check += f"    if not {module!r}.startswith(error.name):\n        raise\n    refuse({feature!r})\n"
    return ["python", "-c", f"{_REFUSE}{check}{module}.main()\n"]


def _settings(part: BaseModel, prefix: str = "", inherited: Affects | None = None) -> Iterator[str]:
    """The paths of the fields that affect results and do not have their defaults, without positions in lists."""
    for name, field in type(part).model_fields.items():
        value, affects = getattr(part, name), inherited or declared_effect(field)
        if value == field.get_default(call_default_factory=True, validated_data=dict(part)):
            continue
        entries = value if isinstance(value, tuple) else (value,)
        inner = [
            path
            for entry in entries
            if isinstance(entry, BaseModel)
            for path in _settings(entry, f"{prefix}{field.alias}.", affects)
        ]
        if inner or affects in changes.RESULTS:
            yield from (f"{prefix}{field.alias}", *inner)
