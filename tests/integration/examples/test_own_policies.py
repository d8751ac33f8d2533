"""Policy plugins: discovery by entry point, their decisions, and one-line errors that name them.

A distribution is a folder on sys.path with its dist-info, as pip leaves it behind.
"""

import asyncio
import sys
import time
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx2
import numpy as np
import pytest
import yaml
from tests.support.job_files import RAFT_JOB
from typer.testing import CliRunner
from validate_output import without_defaults

from gvm_allocator.allocation.policies import Block, Decision, Policy, check_policy, get_policy
from gvm_allocator.allocation.policies.checking import decide
from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.rules import make_rules
from gvm_allocator.app import create_app
from gvm_allocator.service.ledger import Ledger
from gvm_allocator.service.store import Store
from gvm_api import env
from gvm_api.errors import InvalidInputError
from gvm_api.load import validate_job
from gvm_api.spec import AllocationSpec, Family
from gvm_api.wire import PolicyMemory, Rules, RulesRequest
from gvm_cli.main import app as command_line
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.process.termination import termination_message

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "examples" / "own_policy"
Install = Callable[[str, str, dict[str, str]], None]


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Install]:
    """Puts a module and a distribution with its entry points on sys.path; both are gone after the test."""
    site = tmp_path / "site"
    site.mkdir()
    monkeypatch.syspath_prepend(str(site))

    def put(module: str, source: str, entry_points: dict[str, str]) -> None:
        monkeypatch.delitem(sys.modules, module, raising=False)
        (site / f"{module}.py").write_text(source)
        info = site / f"{module}-0.1.0.dist-info"
        info.mkdir()
        (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {module}\nVersion: 0.1.0\n")
        points = "".join(f"{name} = {value}\n" for name, value in entry_points.items())
        (info / "entry_points.txt").write_text(f"[gvm.policies]\n{points}")

    yield put
    for path in site.glob("*.py"):
        sys.modules.pop(path.stem, None)


def example(install: Install) -> None:
    """The example's package, with the entry points of its pyproject.toml."""
    project = tomllib.loads((EXAMPLE / "pyproject.toml").read_text())["project"]
    install("own_policy", (EXAMPLE / "own_policy.py").read_text(), project["entry-points"]["gvm.policies"])


def rules_by(tmp_path: Path, allocation: AllocationSpec, family: Family = "raft", num_prompts: int = 10) -> Rules:
    """What a learner gets that registers with an allocator and asks for a block."""
    store = Store(tmp_path / "allocator.db")

    async def ask() -> Rules:
        transport = httpx2.ASGITransport(create_app(store, "secret"))
        async with AllocatorClient(
            "http://allocator", job="j", token="secret", timeout_seconds=5.0, transport=transport
        ) as client:
            await client.register(allocation, family)
            request = RulesRequest(
                iteration=1,
                key="rules",
                policy_version=1,
                prompt_ids=tuple(f"p{i}" for i in range(num_prompts)),
                budget=allocation.samples_per_prompt * num_prompts,
                seed=0,
                family=family,
            )
            return await client.rules(request)

    try:
        return asyncio.run(ask())
    finally:
        store.close()


def test_the_example_decides_through_the_allocator(install: Install, tmp_path: Path) -> None:
    example(install)
    rules = rules_by(tmp_path, AllocationSpec(policy="least_seen", samples_per_prompt=2, group_size=8))
    assert rules.policy == "least_seen"
    assert rules.first_rounds == (8, 8, 0, 0, 0, 0, 0, 0, 0, 0)


def test_the_example_s_job_is_valid_once_it_is_installed(install: Install, tmp_path: Path) -> None:
    (lines,) = [part for part in (EXAMPLE / "README.md").read_text().split("```") if part.startswith("yaml\n")]
    job = yaml.safe_load(RAFT_JOB.read_text())
    job["spec"]["allocation"] = yaml.safe_load(lines.removeprefix("yaml\n"))["spec"]["allocation"]
    file = tmp_path / "job.yaml"
    file.write_text(yaml.safe_dump(job))
    before = CliRunner().invoke(command_line, ["validate", str(file)])
    assert (before.exit_code, before.stdout) == (2, "")
    assert "policy 'least_seen' is neither built in nor installed here" in before.stderr
    example(install)
    after = CliRunner().invoke(command_line, ["validate", str(file)])
    assert (after.exit_code, without_defaults(after.stdout)) == (0, f"{file}: OK (arithmetic)\n")


@pytest.mark.parametrize("command", ["validate", "run"])
@pytest.mark.parametrize(
    ("policy", "fix"),
    [
        ("gmv_auto", "did you mean gvm_auto"),
        ("GVM-Paper", "did you mean gvm_paper"),
        ("xyzzy", "use one of: gvm_auto, gvm_paper, uniform."),
    ],
)
def test_a_misspelt_policy_is_one_line_with_the_nearest_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, policy: str, fix: str
) -> None:
    monkeypatch.chdir(tmp_path)
    job = yaml.safe_load(RAFT_JOB.read_text())
    job["spec"]["allocation"]["policy"] = policy
    file = tmp_path / "job.yaml"
    file.write_text(yaml.safe_dump(job))
    result = CliRunner().invoke(command_line, [command, str(file)])
    assert (result.exit_code, result.stdout) == (2, "")
    (line,) = result.stderr.splitlines()
    assert line.startswith(f"gvm: spec.allocation.policy: policy '{policy}' is neither built in nor installed here; ")
    assert fix in line
    assert not (tmp_path / "runs").exists()


def test_a_learner_whose_allocator_lacks_the_policy_ends_before_it_samples(tmp_path: Path) -> None:
    with pytest.raises(InvalidInputError, match=r"^spec\.allocation\.policy: policy 'gmv' is neither built in nor "):
        rules_by(tmp_path, AllocationSpec(policy="gmv"))


def test_policy_unknown_to_the_allocator_is_invalid_input(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(env.TERMINATION_LOG, str(tmp_path / "last-word"))
    with pytest.raises(InvalidInputError), termination_message():
        rules_by(tmp_path, AllocationSpec(policy="gmv"))
    words = (tmp_path / "last-word").read_text()
    assert words.startswith(f"{env.INVALID_INPUT}spec.allocation.policy: policy 'gmv' is neither built in nor")


OWN = """
import numpy as np
from gvm_allocator.allocation.policies import Block, Decision, Policy

class Own(Policy):
    name = "own"
    families = ("raft",)

    def decide(self, block):
        {body}
"""


def test_a_policy_is_refused_for_algorithms_that_it_is_not_made_for(install: Install, tmp_path: Path) -> None:
    install("own", OWN.format(body="raise AssertionError"), {"own": "own:Own"})
    with pytest.raises(InvalidInputError, match="policy own is made for algorithms of the family raft, not rloo; set"):
        rules_by(tmp_path, AllocationSpec(policy="own"), "rloo")


def test_a_policy_gets_back_its_own_memory_only(install: Install) -> None:
    body = "return Decision.settled(np.full(block.num_prompts, 2), memory=(*block.memory, 1.0))"
    install("own", OWN.format(body=body), {"own": "own:Own"})
    request = RulesRequest(iteration=1, key="rules", policy_version=1, prompt_ids=("a",), budget=2, seed=0)
    for owner, values in (("own", (0.5, 1.0)), ("other", (1.0,))):
        totals = Ledger().totals.model_copy(update={"memory": PolicyMemory(policy=owner, values=(0.5,))})
        assert make_rules(AllocationSpec(policy="own"), Posterior(), totals, request).memory.values == values


def test_a_plug_in_cannot_take_a_retired_name(install: Install) -> None:
    install("own", OWN.format(body="pass").replace('"own"', '"greso"'), {"greso": "own:Own"})
    with pytest.raises(ValueError, match="policy greso is retired; use gvm_auto"):
        get_policy("greso")


def test_a_policy_that_raises_is_named(install: Install, tmp_path: Path) -> None:
    install("own", OWN.format(body="return block.nonsense"), {"own": "own:Own"})
    with pytest.raises(
        InvalidInputError, match=r"spec\.allocation: policy own could not decide on 10 prompts: AttributeError: "
    ):
        rules_by(tmp_path, AllocationSpec(policy="own"))


def test_a_policy_that_exits_does_not_end_the_allocator(install: Install, tmp_path: Path) -> None:
    install("own", OWN.format(body="raise SystemExit('enough')"), {"own": "own:Own"})
    with pytest.raises(
        InvalidInputError, match=r"spec\.allocation: policy own could not decide on 10 prompts: SystemExit: enough"
    ):
        rules_by(tmp_path, AllocationSpec(policy="own"))


@pytest.mark.parametrize(
    ("source", "value", "message"),
    [
        (
            "import no_such_module",
            "own:Own",
            "cannot be imported: ModuleNotFoundError: No module named 'no_such_module'",
        ),
        ("1 / 0", "own:Own", "cannot be imported: ZeroDivisionError"),
        ("raise SystemExit('no GPU')", "own:Own", "cannot be imported: SystemExit: no GPU; fix the package"),
        (OWN.format(body="pass") + "    def __init__(self): exit(3)", "own:Own", "cannot be created: SystemExit: 3"),
        ("", "own:Own", "cannot be imported: AttributeError"),
        ("Own = 3", "own:Own", "is 3; let the entry point name a subclass of gvm_allocator.allocation.policies.Policy"),
        (OWN.format(body="pass").replace('name = "own"', ""), "own:Own", "lacks name; add it to the class"),
        (OWN.format(body="pass") + "    def __init__(self, width): pass", "own:Own", "cannot be created: TypeError"),
        (OWN.format(body="pass").replace("def decide", "def other"), "own:Own", "lacks decide; add it to the class"),
        (OWN.format(body="pass").replace('"own"', '"other"'), "own:Own", "calls itself 'other'; give class and entry"),
        (
            OWN.format(body="pass").replace('("raft",)', '("grpo",)'),
            "own:Own",
            "has families ('grpo',); give ('raft',)",
        ),
    ],
)
def test_invalid_policy_plugin_is_refused_with_its_entry_point(
    install: Install, source: str, value: str, message: str
) -> None:
    install("own", source, {"own": value})
    with pytest.raises(ValueError) as refused:
        get_policy("own")
    assert str(refused.value).startswith("policy 'own' (gvm.policies: own:Own) ")
    assert message in str(refused.value)


def test_a_name_that_two_packages_have_is_refused(install: Install) -> None:
    install("own", OWN.format(body="pass"), {"own": "own:Own"})
    install("own_too", OWN.format(body="pass"), {"own": "own_too:Own"})
    with pytest.raises(
        ValueError, match=r"policy 'own' is an entry point of several packages \(own:Own, own_too:Own\)"
    ):
        get_policy("own")


def test_a_built_in_name_is_always_the_built_in_policy(install: Install) -> None:
    install("own", OWN.format(body="pass").replace('"own"', '"uniform"'), {"uniform": "own:Own"})
    assert type(get_policy("uniform")).__module__ == "gvm_allocator.allocation.policies.uniform"
    with pytest.raises(ValueError, match=r"'uniform' is built in, but also installed here \(uniform: own:Own\); give"):
        check_policy(AllocationSpec(policy="uniform"), "raft")


def test_job_validation_accepts_a_custom_policy_name() -> None:
    job = yaml.safe_load(RAFT_JOB.read_text())
    job["spec"]["allocation"]["policy"] = "least_seen"
    assert validate_job(job).spec.allocation.policy == "least_seen"


# Decisions that make no sense.


def block(family_of_it: str = "raft") -> Block:
    m = 3
    return Block(
        prompt_ids=("a", "b", "c"),
        allocation=AllocationSpec(policy="gvm_auto", max_samples=8, samples_per_prompt=2),
        family=family_of_it,  # type: ignore[arg-type]
        asked=6.0,
        budget=6.0,
        a=np.ones(m),
        b=np.ones(m),
        num_observed=np.zeros(m, dtype=np.int64),
        num_visits=np.zeros(m, dtype=np.int64),
        seed=(0,),
    )


def decided(*, family_of_it: str = "raft", **fields: object) -> Decision:
    whole = {"first_rounds": np.ones(3, dtype=int)} | fields

    class Own(Policy):
        name = "own"
        families = ("raft", "rloo")

        def decide(self, block: Block) -> Decision:
            return Decision(**whole)

    return decide(Own(), block(family_of_it))


BAD = [
    ({"first_rounds": np.ones(2, dtype=int)}, "sizes of shape (2,); give whole numbers of (3,)"),
    ({"first_rounds": [1, 1, 1]}, "sizes of shape list"),
    ({"first_rounds": np.array([1.0, np.nan, 1.0])}, "the size of prompt 'b' to be nan"),
    ({"first_rounds": np.array([1.0, 1.0, 0.5])}, "the size of prompt 'c' to be 0.5"),
    ({"first_rounds": np.ones(3)}, "sizes of type float64; give whole numbers (astype(np.int64))"),
    (
        {"first_rounds": np.array([1, -1, 1])},
        "the size of prompt 'b' to be -1; give whole numbers from 0 to maxSamples 8",
    ),
    ({"first_rounds": np.array([1, 1, 9])}, "the size of prompt 'c' to be 9"),
    ({"memory": ("a",)}, "memory ('a',)"),
    ({"is_explored": [True]}, "is_explored of (1,)"),
    ({"bound": None}, "bound None; use a string, which may be empty"),
    ({"memory": np.ones(2)}, "memory array([1., 1.]); give a tuple of at most 64 finite numbers"),
    ({"memory": (float("inf"),)}, "memory (inf,); give a tuple of at most 64 finite numbers"),
    ({"memory": (0.0,) * 65}, "memory (0.0, 0.0"),
    ({"is_explored": np.zeros(2, dtype=bool)}, "is_explored of (2,); give booleans of shape (3,)"),
    ({"family_of_it": "rloo"}, "a single sample for every prompt, but algorithms that compare"),
]


@pytest.mark.parametrize(("fields", "message"), BAD, ids=[message[:40] for _, message in BAD])
def test_invalid_decision_names_the_policy_and_prompt(fields: dict[str, object], message: str) -> None:
    with pytest.raises(ValueError) as refused:
        decided(**fields)  # type: ignore[arg-type]
    assert str(refused.value).startswith("policy own ")
    assert message in str(refused.value)


def test_valid_decision_is_accepted() -> None:
    assert decided().first_rounds.tolist() == [1, 1, 1]
    some = np.array([1, 2, 0])
    assert decided(family_of_it="rloo", first_rounds=some).first_rounds.tolist() == [1, 2, 0]


def test_numpy_scalars_are_accepted_in_a_decision(install: Install, tmp_path: Path) -> None:
    body = (
        "return Decision(first_rounds=np.full(block.num_prompts, 2, np.int32), memory=(np.int64(3),), "
        "is_explored=np.ones(block.num_prompts, bool))"
    )
    install("own", OWN.format(body=body), {"own": "own:Own"})
    rules = rules_by(tmp_path, AllocationSpec(policy="own", samples_per_prompt=2))
    assert (rules.first_rounds, rules.memory.values, rules.num_explored) == ((2,) * 10, (3.0,), 10)


def test_return_value_that_is_not_a_decision_is_refused() -> None:
    class Own(Policy):
        name = "own"
        families = ("raft",)

        def decide(self, block: Block) -> Decision:
            return None  # type: ignore[return-value]

    with pytest.raises(ValueError, match="policy own decided None; return a Decision"):
        decide(Own(), block())


def test_hanging_policy_times_out_and_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gvm_allocator.allocation.policies.checking._LONGEST_SECONDS", 0.05)

    class Own(Policy):
        name = "own"
        families = ("raft",)

        def decide(self, block: Block) -> Decision:
            time.sleep(60)
            raise AssertionError

    with pytest.raises(ValueError, match=r"^policy own could not decide on 3 prompts: TimeoutError: it took longer th"):
        decide(Own(), block())
    assert sys.stdout is not sys.stderr


@pytest.mark.parametrize(("size", "remark"), [(0, "expects to spend 0"), (2, ""), (4, "expects to spend 40 where")])
def test_policy_that_misses_its_budget_gets_a_remark(install: Install, tmp_path: Path, size: int, remark: str) -> None:
    body = f"print('deciding'); return Decision.settled(np.full(block.num_prompts, {size}))"
    install("own", OWN.format(body=body), {"own": "own:Own"})
    bound = rules_by(tmp_path, AllocationSpec(policy="own", samples_per_prompt=2)).bound
    assert (remark in bound) if remark else bound == ""


def test_a_policy_that_spends_many_times_its_budget_is_refused(install: Install, tmp_path: Path) -> None:
    body = "return Decision.settled(np.full(block.num_prompts, 64))"
    install("own", OWN.format(body=body), {"own": "own:Own"})
    with pytest.raises(InvalidInputError, match="policy own decided on 640 samples where the block's budget is 20"):
        rules_by(tmp_path, AllocationSpec(policy="own", samples_per_prompt=2))
    with pytest.raises(InvalidInputError, match=r"decided on 640 .* is 1; let it decide on no more than 10"):
        rules_by(tmp_path, AllocationSpec(policy="own", samples_per_prompt=0.1))
