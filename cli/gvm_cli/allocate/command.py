"""`gvm allocate`: compute sample sizes from statistics, without a server.

Reads one JSON object per line from standard input and writes one per line to standard output, in the same order. The
allocation itself is in gvm_allocator.
"""

import sys
from typing import Annotated, NoReturn

import msgspec
import numpy as np
import typer

from gvm_allocator.allocation.apportion import apportion
from gvm_allocator.allocation.arrays import IntArray
from gvm_allocator.allocation.two_stage.coefficients import PromptStatistics, TwoStageSettings, get_coefficients
from gvm_allocator.allocation.two_stage.reference import reference_sizes
from gvm_allocator.allocation.two_stage.variance import predicted_variance
from gvm_cli.allocate.statistics import read_statistics


class SizeLine(msgspec.Struct, gc=False):
    """A line of the output."""

    id: str | int
    sample_size: int


def allocate(
    budget: Annotated[int, typer.Option(help="Number of samples to divide.")],
    policy: Annotated[str, typer.Option(help="gvm_paper (or gvm, which is the same here) or uniform.")] = "gvm_paper",
    alpha: Annotated[
        float, typer.Option(help="Regulariser α of gvm_paper; a larger value spends less on hopeless prompts.")
    ] = 1e-3,
    beta: Annotated[
        float, typer.Option(help="Regulariser β of gvm_paper; a larger value cuts off hopeless prompts more sharply.")
    ] = 2.0,
    floor: Annotated[int, typer.Option("--min", help="Minimum number of samples per prompt.")] = 1,
    cap: Annotated[int, typer.Option("--max", help="Maximum number of samples per prompt.")] = 64,
    prior: Annotated[
        str | None,
        typer.Option(
            help="Beta prior on the acceptance rate as ACCEPTED,REJECTED, e.g. 1,1. Needs num_pilot in the input."
        ),
    ] = None,
    parity: Annotated[
        str, typer.Option(help="reference: the arithmetic of the paper's code, which ignores --min and --max.")
    ] = "none",
) -> None:
    """Divide a sampling budget among prompts.

    Reads JSON lines {"id", "accept_rate", "grad_norm"} from standard input and
    prints {"id", "sample_size"} in the same order.

    Example: gvm allocate --budget 8192 < stats.jsonl
    """
    if parity not in ("none", "reference"):
        _refuse(f"--parity {parity!r} is unknown; use none or reference")
    if parity == "reference" and (policy != "gvm_paper" or prior is not None):
        _refuse("--parity reference needs --policy gvm_paper and no --prior; remove the other options")
    try:
        settings = TwoStageSettings(alpha=alpha, beta=beta)
        choose = get_coefficients(policy)
        pseudo_counts = None if prior is None else _parse_prior(prior)
        ids, p, G = read_statistics(sys.stdin.buffer, pseudo_counts)
        if parity == "reference":
            floor, cap = 0, budget
            sizes = reference_sizes(p, G, budget, alpha=alpha, beta=beta)
        else:
            coefficients = choose(PromptStatistics(accept_rate=p, grad_norm=G), settings)
            sizes = apportion(coefficients, budget, floor=floor, cap=cap)
        output = msgspec.json.Encoder().encode_lines(map(SizeLine, ids, sizes.tolist(), strict=True))
    except OverflowError:
        _refuse(f"one of --budget {budget}, --min {floor} and --max {cap} is above 2**53; lower it")
    except ValueError as error:
        _refuse(str(error))
    sys.stdout.buffer.write(output)
    sys.stdout.buffer.flush()
    _summarise(predicted_variance(p, G, sizes), predicted_variance(p, G, _uniform(sizes.size, budget)), sizes)


def _parse_prior(text: str) -> tuple[float, float]:
    try:
        accepted, rejected = (float(part) for part in text.split(","))
        if accepted > 0 and rejected > 0 and np.isfinite(accepted + rejected):
            return accepted, rejected
    except ValueError:
        pass
    raise ValueError(f"--prior {text!r} is not valid; give two numbers above 0, e.g. 1,1")


def _uniform(num_prompts: int, budget: int) -> IntArray:
    """Equal sizes, with what remains for the first prompts. They are within any bounds that the budget allows."""
    share, rest = divmod(budget, num_prompts)
    return share + (np.arange(num_prompts) < rest)


def _summarise(variance: float, uniform: float, sizes: IntArray) -> None:
    ratio = f"{variance / uniform:.4g}" if 0 < uniform < float("inf") else "undefined"
    if float("inf") > variance > uniform:
        ratio += " (above 1, because --alpha keeps samples from prompts that are hardly ever solved)"
    typer.echo(
        f"{sizes.size} prompts, {sizes.sum()} samples: predicted variance {variance:.6g}, "
        f"uniform {uniform:.6g}, ratio {ratio}",
        err=True,
    )


def _refuse(problem: str) -> NoReturn:
    typer.echo(f"gvm allocate: {problem}", err=True)
    raise typer.Exit(2)
