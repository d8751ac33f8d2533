"""Finds policies by name: the built-in ones, and those of installed packages.

A package registers a subclass of `Policy` in the entry point group `gvm.policies` under the name that
`allocation.policy` takes. Built-in names cannot be overridden.
"""

import difflib
import sys
from contextlib import redirect_stdout
from importlib.metadata import EntryPoint, entry_points

from gvm_allocator.allocation.interface import Policy
from gvm_allocator.allocation.policies.uniform import Uniform
from gvm_allocator.allocation.select.policy import GvmAuto
from gvm_api.migrations.table import RETIRED_POLICIES
from gvm_api.spec import BUILT_IN, AllocationSpec, Family
from gvm_api.wording import quoted

GROUP = "gvm.policies"
"""The entry point group."""


def get_policy(name: str) -> Policy:
    """The policy with the given name.

    Raises:
        ValueError: no such policy exists, or an installed package registers something else under that name.
    """
    built_in: dict[str, type[Policy]] = {GvmAuto.name: GvmAuto, Uniform.name: Uniform}
    return built_in[name]() if name in built_in else _load_policy(find(name))


def find(name: str) -> EntryPoint:
    """The entry point with the given name, not loaded yet.

    Raises:
        ValueError: the name is retired, no installed package has one, or several do.
    """
    if name in RETIRED_POLICIES:
        raise ValueError(f"policy {name} is retired; use gvm_auto, or give a policy of your own another name")
    installed = entry_points(group=GROUP)
    matches = [point for point in installed if point.name == name]
    if not matches:
        valid_names = sorted({*BUILT_IN, *installed.names})
        close = difflib.get_close_matches(name.lower(), valid_names, n=3, cutoff=0.5)
        nearest = f"did you mean {' or '.join(close)}?" if close else f"use one of: {', '.join(valid_names)}."
        raise ValueError(
            f"policy {name!r} is neither built in nor installed here; {nearest} A policy of your own is an entry point "
            f"of the group {GROUP} in a package installed where the allocator runs"
        )
    if len(matches) > 1:
        values = ", ".join(sorted(point.value for point in matches))
        raise ValueError(f"policy {name!r} is an entry point of several packages ({values}); uninstall all but one")
    return matches[0]


def is_known(name: str) -> bool:
    """Whether a policy is built in, or installed here."""
    return name in BUILT_IN or name in entry_points(group=GROUP).names


def check_policy(allocation: AllocationSpec, family: Family | None) -> None:
    """Reject settings that no policy could work with later. `family` is None if the algorithm is not known yet.

    Raises:
        ValueError: there is no such policy, an installed one has the same name, or it is not made for the family.
    """
    if allocation.has_two_stages:
        return  # it makes plans instead of decisions, and is checked with the job file
    policy = get_policy(allocation.policy)
    if policy.name in BUILT_IN and (clashing := entry_points(group=GROUP, name=policy.name)):
        raise ValueError(
            f"policy {policy.name!r} is built in, but also installed here ({min(clashing.names)}: "
            f"{next(iter(clashing)).value}); give yours another name"
        )
    if family is not None and family not in policy.families:
        raise ValueError(
            f"policy {policy.name} is made for algorithms of the family {' and '.join(policy.families)}, not {family}; "
            "set another allocation.policy, or an algorithm.name of that family (raft, raftpp: raft; all others: rloo)"
        )


def _load_policy(point: EntryPoint) -> Policy:
    where = f"policy {point.name!r} ({GROUP}: {point.value})"
    try:
        with redirect_stdout(sys.stderr):  # as when it decides
            policy_class = point.load()
    except (Exception, SystemExit) as error:  # a package that exits must not end the allocator
        raise ValueError(f"{where} cannot be imported: {_describe(error)}; fix the package") from error
    if not (isinstance(policy_class, type) and issubclass(policy_class, Policy)):
        fix = "let the entry point name a subclass of gvm_allocator.allocation.policies.Policy"
        raise ValueError(f"{where} is {quoted(policy_class, 80)}; {fix}")
    missing = [field for field in ("name", "families") if not hasattr(policy_class, field)]
    if missing or getattr(policy_class, "__abstractmethods__", None):
        raise ValueError(
            f"{where} lacks {', '.join([*missing, *policy_class.__abstractmethods__])}; add it to the class"
        )
    if policy_class.name != point.name:
        raise ValueError(f"{where} calls itself {policy_class.name!r}; give class and entry point the same name")
    if not policy_class.families or set(policy_class.families) - {"raft", "rloo"}:
        raise ValueError(f"{where} has families {policy_class.families!r}; give ('raft',), ('rloo',) or both")
    try:
        return policy_class()
    except (Exception, SystemExit) as error:
        raise ValueError(f"{where} cannot be created: {_describe(error)}; it must not need arguments") from error


def _describe(error: BaseException) -> str:
    return f"{type(error).__name__}: {error}"
