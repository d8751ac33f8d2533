"""The model in DeepSpeed: updates, scores, weights and state.

Every method is collective: all ranks call it, and each does its part. Samples and other arrays are the leader's; the
other ranks pass None and receive their share.
"""

import logging
import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from pathlib import Path
from typing import cast

import deepspeed
import numpy as np
import torch
import torch.distributed as dist
from deepspeed.runtime.zero.partition_parameters import ZeroParamStatus
from torch import Tensor, nn

from gvm_api import resolved
from gvm_api.spec import AlgorithmSpec, JobSpec
from gvm_runs.disk.checksums import Sums
from gvm_tasks.datatypes.samples import SequenceScore, TokenSequence, TrainingSample
from gvm_tasks.images.placement import ModelInput
from gvm_trainer.engine import measurements
from gvm_trainer.engine.deepspeed_config import deepspeed_config
from gvm_trainer.engine.deepspeed_patches import choosing_optimizer, patch_deepspeed
from gvm_trainer.engine.fingerprint import Fingerprint, fingerprints_of
from gvm_trainer.engine.forward_checks import check_forward_passes, check_sharding
from gvm_trainer.engine.fusion_check import checked_fusion, not_compiled
from gvm_trainer.engine.gang import Gang, Tensors
from gvm_trainer.engine.grad_norms.gradients import require_closed_form
from gvm_trainer.engine.gradient_order import GradientOrder, needs_order
from gvm_trainer.engine.hooks import ForwardHook
from gvm_trainer.engine.learning_rate import learning_rate
from gvm_trainer.engine.loading import ModelLoader
from gvm_trainer.engine.model.adapter import adapter_parameters, weights, write_adapter
from gvm_trainer.engine.model.dither import dithered
from gvm_trainer.engine.model.fusion import Fusion
from gvm_trainer.engine.model.kernels import kernel_warning
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.pretrained import save_pretrained, switch_off_dropout
from gvm_trainer.engine.optimizer import build_optimizer, step_if_finite
from gvm_trainer.engine.pieces import Pieces
from gvm_trainer.engine.scatter import Shard, by_sequence, gather_rows, scatter
from gvm_trainer.engine.sharding import whole_shape
from gvm_trainer.engine.sketches import HeadSketch
from gvm_trainer.engine.state.optimizer_state import reset_moments
from gvm_trainer.engine.state.random_states import seed_everything
from gvm_trainer.engine.state.saved_state import load_state, save_state
from gvm_trainer.engine.update_stats import UpdateGate, UpdateStats
from gvm_trainer.losses.batching import TokenBatch, TrainingBatch, collate, collate_sequences
from gvm_trainer.losses.policy_loss import PolicyLoss
from gvm_trainer.losses.stats import LossStats
from gvm_trainer.losses.terms import TokenScores
from gvm_trainer.process.hardware import RankFacts, survey
from gvm_trainer.process.stopping import StoppedError

logger = logging.getLogger(__name__)


class Engine:
    """The policy, its optimiser, and the frozen reference policy if the loss needs it.

    Create it with `factory.engine.build_engine`. `hooks_of` is called once the policy is loaded, and may use `loader`.
    """

    def __init__(
        self,
        spec: JobSpec,
        gang: Gang,
        loss_of: Callable[[AlgorithmSpec], PolicyLoss],
        hooks_of: Callable[[Engine], Iterable[ForwardHook]],
    ) -> None:
        self.spec, self.gang = spec, gang
        seed_everything(spec.algorithm.seed)
        patch_deepspeed(gang.device)
        # Uses the gang's process group. Sharded loading must know its size before the first engine exists.
        deepspeed.init_distributed(dist_backend=dist.get_backend())
        self.config = deepspeed_config(spec.learner, is_bfloat16=self.is_bfloat16, num_ranks=gang.size)
        self.loader = ModelLoader(spec, self.config, device=gang.device, dtype=self._dtype)
        self.loss = loss_of(spec.algorithm)
        policy = self.loader.starting_model()
        if spec.allocation.has_two_stages:
            require_closed_form(policy, spec.allocation.grad_norm.parameters)
        self.loader.add_adapter(policy)
        if spec.learner.gradient_checkpointing and policy.model.supports_gradient_checkpointing:
            offload = bool(spec.learner.offload_activations) and gang.device.type == "cuda"  # a CPU cannot pin memory
            policy.enable_recomputation(offload=offload)
        optimizer = build_optimizer(policy, spec.learner)
        with choosing_optimizer(spec.learner, self.config):
            self.engine, *_ = deepspeed.initialize(model=policy, optimizer=optimizer, config=self.config)
        self._gradient_order = GradientOrder(self.engine, gang) if needs_order(self.engine, gang) else None
        self.reference, self._tuned_reference = self.loader.reference(self.policy)
        self._hooks = list(hooks_of(self))
        self.auxiliary_models = [model for hook in self._hooks for model in hook.models]
        self.num_updates = 0
        self._check_forward_passes()
        self.fusion: Fusion | None = None
        if spec.learner.compile:
            self._begin_update(0.0)
            checked = checked_fusion(self.policy, self._results, spec, gang, shares_prefixes=self.shares_prefixes)
            if isinstance(checked, Fusion):
                self.fusion = checked
            else:
                self.warnings.append(checked)

    def _check_forward_passes(self) -> None:
        self.engine.eval()
        policy, took_rows = self.policy, self.policy.takes_rows
        self.shares_prefixes, self.warnings = check_forward_passes(
            policy, self.auxiliary_models, self.gang, self._dtype
        )
        if took_rows and not policy.takes_rows and isinstance(self.reference, nn.Module):
            cast(TokenLogprobs, self.reference).pad_sequences()
        if self.spec.learner.zero_stage == 3:
            if self.gang.size > 1:
                for module in (policy, *self.auxiliary_models):
                    check_sharding(module, self.gang.device)
            # A checkpoint may replace the weights that these checks have gathered.
            self.engine.optimizer.empty_partition_cache()
        if warning := kernel_warning(policy.model.config, self.gang.device):
            self.warnings.append(warning)

    @property
    def policy(self) -> TokenLogprobs:
        """The module being trained."""
        return self.engine.module  # type: ignore[no-any-return]  # DeepSpeed has no type hints

    def update(
        self, samples: Sequence[TrainingSample] | None, position: int = 0, gate: UpdateGate | None = None
    ) -> UpdateStats:
        """One optimiser step on the leader's mini-batch, divided among micro-batches and ranks.

        If the loss or the gradient is not finite, the step is skipped and not counted. `position` is the number of
        mini-batches before this one in the run, see `learning_rate`.

        Raises:
            StoppedError: the leader's `gate` has asked for that.
        """
        self._begin_update(learning_rate(self.spec, num_updates=self.num_updates, position=position))
        samples = samples or ()
        pieces = self._pieces(samples, is_sum=self.spec.algorithm.has_loss_by_token)
        shard = self._scatter(pieces.sequences, collate)
        total = torch.zeros(1 + len(LossStats.__dataclass_fields__), dtype=torch.float64, device=self.gang.device)
        rows: list[Tensors] = []
        logprobs: list[Tensor] = []
        is_gated = self.gang.decide(gate is not None)  # only the leader is given one
        gate = gate or UpdateGate()
        with self._training_on(shard):
            for number, batch in enumerate(shard, start=1):
                if is_gated and number > 1 and self.gang.decide(gate.should_stop()):
                    raise StoppedError
                self.engine.set_gradient_accumulation_boundary(number == len(shard))
                batch = batch.to(self.gang.device)
                reference_logprobs = self._reference_logprobs(batch)  # first, while no activations are in memory
                scores, measured = self._forward(self.engine, batch)
                if (masked := self.loss.masked(scores, batch)) is not None:
                    measured["masked"] = masked
                rows.append(measured)
                loss, stats = self.loss(scores, batch, reference_logprobs)
                logprobs.append(scores.logprobs.detach())
                if is_gated and number == len(shard) and not self._allows_step(gate, shard, pieces, logprobs):
                    # With a gradient of NaN, every kind of optimiser drops the gradients that it has accumulated.
                    loss = loss + scores.logprobs.sum() * math.nan
                self._backward(loss)
                total += torch.cat([loss.detach().double().reshape(1), stats.stacked()])
        grad_norm = step_if_finite(self.engine)
        dist.all_reduce(total := total.cpu(), group=self.gang.control)
        arrays = {name: gather_rows(self.gang, shard, [measured[name] for measured in rows]) for name in rows[0]}
        update_stats = UpdateStats(
            loss=float(total[0]),
            grad_norm=grad_norm,
            learning_rate=float(self.engine.optimizer.param_groups[0]["lr"]),
            num_samples=len(samples),
            means=LossStats.from_stacked(total[1:]).means(),
            num_computed=pieces.summed(shard.num_computed),
            **{name: pieces.summed(array) for name, array in arrays.items()},
        )
        if not update_stats.is_skipped:
            self.num_updates += 1
        return update_stats

    def _allows_step[Batch: TokenBatch](
        self, gate: UpdateGate, shard: Shard[Batch], pieces: Pieces[TrainingSample], logprobs: list[Tensor]
    ) -> bool:
        gathered = self.gang.gather({"logprobs": torch.cat(logprobs).float().cpu()})["logprobs"]
        if not self.gang.is_leader:
            return self.gang.decide(False)
        by_sample = pieces.joined(by_sequence(gathered, shard, pieces.sequences))
        return self.gang.decide(gate.allows_step(by_sample))

    def sft_update(self, sequences: Sequence[TokenSequence] | None, rate: float) -> tuple[float, float]:
        """One step on the mean of −log π over all learned tokens, at temperature 1. Returns loss and gradient norm."""
        self._begin_update(rate)
        shard = self._scatter(sequences or (), collate_sequences)
        num_tokens = torch.tensor(sum(int(sequence.is_scored.sum()) for sequence in sequences or ()))
        dist.broadcast(num_tokens, 0, group=self.gang.control)
        total = torch.zeros((), dtype=torch.float64, device=self.gang.device)
        with self.policy.at_temperature(1.0), self._training_on(shard):
            for number, batch in enumerate(shard, start=1):
                self.engine.set_gradient_accumulation_boundary(number == len(shard))
                loss = -self.engine(batch.to(self.gang.device)).logprobs.sum() / int(num_tokens)
                self._backward(loss)
                total += loss.detach()
        grad_norm = step_if_finite(self.engine)
        dist.all_reduce(total := total.cpu(), group=self.gang.control)
        self.num_updates += 1
        return float(total), grad_norm

    def finish_sft(self) -> None:
        """Make the policy the KL reference, and start Adam anew, because the next gradients have another scale."""
        reset_moments(self.engine)
        self.num_updates = 0
        if self._tuned_reference is not None:
            self._tuned_reference.copy_policy(self.gathered)

    @contextmanager
    def _training_on[Batch: TokenBatch](self, shard: Shard[Batch]) -> Iterator[None]:
        """The block for an update's passes. ZeRO 3 recomputes everything, because that gathers weights on all ranks."""
        with ExitStack() as blocks:
            blocks.enter_context(self._fused())
            if self.gang.device.type == "cuda" and self.spec.learner.zero_stage < 3:
                blocks.enter_context(self.policy.recomputation.in_update(shard.sizes))
            yield

    @contextmanager
    def _fused(self) -> Iterator[None]:
        """A block for compiled passes. If compiling fails in it on any rank, all ranks are eager from then on."""
        with nullcontext() if self.fusion is None else self.fusion.active():
            yield
        own_fault = None if self.fusion is None else self.fusion.fault
        if self.spec.learner.compile and (fault := self.gang.first_fault(own_fault)):
            self.fusion = None
            logger.warning("from now on, %s", not_compiled(fault))

    def _backward(self, loss: Tensor) -> None:
        if self._gradient_order is not None:
            self._gradient_order.agree(loss)
        # DeepSpeed averages over ranks, but the loss is a sum. An infinite loss can have finite gradients.
        self.engine.backward(loss * self.gang.size * torch.where(loss.isfinite(), 1.0, math.nan))

    @torch.no_grad()
    def _reference_logprobs(self, batch: TrainingBatch) -> Tensor | None:
        return None if self.reference is None else self.reference(batch).logprobs

    def _forward(self, policy: nn.Module, batch: TrainingBatch) -> tuple[TokenScores, Tensors]:
        """The policy's scores of a micro-batch, and the hooks' rows of the arrays in `UpdateStats`."""
        arguments = {name: value for hook in self._hooks for name, value in hook.before_forward(batch).items()}
        scores = policy(batch, **arguments)
        rows = {name: row for hook in self._hooks for name, row in hook.after_forward(batch, scores).items()}
        return scores, rows

    def _results(self, batch: TrainingBatch) -> dict[str, Tensor]:
        """All that an update's forward passes give, for `fusion_check`. DeepSpeed's engine takes no part."""
        reference_logprobs = self._reference_logprobs(batch)
        scores, rows = self._forward(self.policy, batch)
        results = {
            "log-probabilities": scores.logprobs,
            "entropy": scores.entropy,
            "divergence from the teacher": scores.divergence,
            "reference policy": reference_logprobs,
            **{f"measurement {name}": row for name, row in rows.items()},
        }
        return {name: values for name, values in results.items() if values is not None}

    def _pieces[S: TokenSequence](self, sequences: Sequence[S], *, is_sum: bool) -> Pieces[S]:
        """Divide long episodes, if what is computed from them is a sum over their tokens."""
        leaders = sequences if self.gang.is_leader else ()
        return Pieces.of(leaders, self.spec.learner.micro_batch_tokens if is_sum else None)

    def _scatter[Batch: TokenBatch](
        self,
        sequences: Sequence[TokenSequence],
        collate: Callable[..., Batch],
        *columns: np.ndarray,
        may_share: bool = True,
    ) -> Shard[Batch]:
        """Divide sequences among the ranks. Measurements that need each sequence's own activations may not share."""
        return scatter(
            self.gang,
            sequences,
            collate,
            *columns,
            max_tokens=self.spec.learner.micro_batch_tokens,
            width=self.policy.model.config.get_text_config().hidden_size,
            is_padded=not self.policy.takes_rows,
            shares_prefixes=self.shares_prefixes and may_share,
        )

    def head_sketch(self) -> HeadSketch:
        """The run's random maps, on this rank's device."""
        num_vocab, width = whole_shape(self.policy.head.weight)
        return HeadSketch(num_vocab=num_vocab, width=width, seed=self.spec.algorithm.seed, device=self.gang.device)

    def score(
        self,
        sequences: Sequence[TokenSequence] | None,
        coefficients: np.ndarray | None,
        with_norms: bool,
        dither: float = 0.0,
        seed: int = 0,
    ) -> tuple[list[SequenceScore], list[float]]:
        """Log-probabilities, gradient norms, and ‖Σ_b c[b, k]·g_b‖² for each column of `coefficients`.

        All are empty except on the leader. `coefficients` are [B, K] for B sequences, or None for no sums. Without
        `with_norms`, this takes a single forward pass. `dithered` explains `dither` and `seed`.
        """
        self.engine.eval()
        pieces = self._pieces(sequences or (), is_sum=coefficients is None and not with_norms)
        sequences = pieces.sequences
        columns = np.zeros((len(sequences), 0)) if coefficients is None else coefficients
        shard = self._scatter(sequences, measurements.collate_scoring, columns, may_share=not with_norms)
        is_old = self.spec.algorithm.old_logprobs == "learner"  # those must be rounded as in the updates
        fused = self._fused() if is_old and not (with_norms or dither) else nullcontext()
        kind = self.spec.allocation.grad_norm.parameters if with_norms else None
        with dithered(self.policy, dither, seed, self.gang.device), fused:
            scores, sums = measurements.measure_scores(
                self.policy, self.gang, shard, sequences, parameters=kind, gathered=self.gathered
            )
        return pieces.joined_scores(scores), sums

    def prompt_features(self, prompts: Sequence[ModelInput] | None) -> np.ndarray | None:
        """Features of each prompt from the final hidden states (the head's inputs), float32 [m, D] with D at most 256.

        See `prompt_features.pool_hidden_states`. If there are more, a fixed random projection reduces them.
        None except on the leader.
        """
        self.engine.eval()
        sequences = [TokenSequence(prompt_token_ids=p, response_token_ids=np.empty(0, np.int32)) for p in prompts or ()]
        shard = self._scatter(sequences, collate_sequences, may_share=False)
        return measurements.measure_prompt_features(self.policy, self.gang, shard)

    def sketch(self, sequences: Sequence[TokenSequence] | None) -> np.ndarray | None:
        """Sketches [B, K] of the sequences' score gradients, from a forward pass alone. None except on the leader."""
        self.engine.eval()
        pieces = self._pieces(sequences or (), is_sum=True)
        shard = self._scatter(pieces.sequences, collate_sequences)
        sketches = measurements.measure_sketches(self.policy, self.gang, shard, self.head_sketch())
        return None if sketches is None else np.asarray(pieces.summed(sketches))

    def survey(self) -> list[RankFacts]:
        """What each rank runs on, see `hardware`."""
        return survey(self.gang.device, self.gang.control)

    def each_weight(self, trained_only: bool = False) -> Iterator[tuple[str, Tensor]]:
        """Every weight under its Hugging Face name, gathered from all ranks until the next one is requested.

        All ranks must iterate over all of them. `adapter.weights` explains `trained_only`.
        """
        for weight in weights(self.policy.model, trained_only=trained_only):
            with self.gathered(weight.parameters):
                yield weight.name, weight.read()

    def follow_weights(self, trained_only: bool = False) -> None:
        """The other ranks call this while the leader iterates over `each_weight`."""
        for weight in weights(self.policy.model, trained_only=trained_only):
            with self.gathered(weight.parameters):
                pass

    def frozen_fingerprints(self) -> dict[str, Fingerprint]:
        """The fingerprints of the weights that are not trained."""
        fingerprints: dict[str, Fingerprint] = {}
        for name, parameter in self.policy.model.named_parameters():
            if not parameter.requires_grad:
                with self.gathered([parameter]):
                    fingerprints |= fingerprints_of(name.replace(".base_layer.", "."), parameter)
        return fingerprints

    def save_model(self, directory: str) -> None:
        """Write the policy as a plain Hugging Face folder, or only its adapter if the job says so."""
        model, lora = self.policy.model, self.spec.model.lora
        if lora is not None and lora.export == "adapter":
            with self.gathered(adapter_parameters(model)):
                if self.gang.is_leader:
                    write_adapter(model, Path(directory), self.spec.model)
            return
        if not self.gang.is_leader:
            self.follow_weights()
            return
        state = {name: tensor.to("cpu", copy=True) for name, tensor in self.each_weight()}
        persistent = model.state_dict().keys()
        state |= {name: buffer.cpu().contiguous() for name, buffer in model.named_buffers() if name in persistent}
        save_pretrained(model, Path(directory), state)

    def save_state(self, directory: str) -> Future[Sums]:
        """Begin to write weights, optimiser and random states, see `saved_state.save_state`."""
        return save_state(
            self.engine, self.gang, Path(directory), num_updates=self.num_updates, reference=self._tuned_reference
        )

    def load_state(self, directory: str, reference: str | None = None) -> None:
        """Restore what `save_state` wrote. The result of `sft` as the KL reference may come from another checkpoint."""
        self.num_updates = load_state(self.engine, self.gang, Path(directory))
        if self._tuned_reference is not None:
            self._tuned_reference.load(Path(reference or directory))

    def leave_gpu(self) -> None:
        """Move everything that is kept between updates to the host's memory, until `take_gpu`."""
        self.engine.offload_states()
        self._move_frozen(torch.device("cpu"))
        torch.cuda.empty_cache()
        self.gang.wait()  # a server that wakes up needs the GPUs of all ranks

    def take_gpu(self) -> None:
        """Move everything back to the GPU."""
        self._move_frozen(self.gang.device)
        self.engine.reload_states()

    def _move_frozen(self, device: torch.device) -> None:
        """Move what DeepSpeed does not move: frozen weights, the reference policy and the auxiliary models."""
        for model in (self.policy, self.reference, *self.auxiliary_models):
            if not isinstance(model, nn.Module):  # no reference, or the policy without its adapter
                continue
            for parameter in model.parameters():
                if not parameter.requires_grad:
                    parameter.data = parameter.data.to(device)

    @property
    def num_parameters(self) -> tuple[int, int]:
        """The total number of parameters, and the number that are trained."""
        sizes = [(math.prod(whole_shape(p)), p.requires_grad) for p in self.policy.parameters()]
        return sum(size for size, _ in sizes), sum(size for size, is_trained in sizes if is_trained)

    @property
    def is_bfloat16(self) -> bool:
        """Whether the policy computes in bfloat16 instead of float32."""
        return resolved.dtype(self.spec.model, on_gpu=self.gang.device.type == "cuda") == "bfloat16"

    @property
    def _dtype(self) -> torch.dtype:
        return torch.bfloat16 if self.is_bfloat16 else torch.float32

    def _begin_update(self, rate: float) -> None:
        self.engine.train()
        switch_off_dropout(self.policy.model)
        for group in self.engine.optimizer.param_groups:
            group["lr"] = rate

    def gathered(self, parameters: Sequence[Tensor]) -> AbstractContextManager[object]:
        """A block in which every rank has these parameters in full."""
        if self.spec.learner.zero_stage < 3:
            return nullcontext()
        # A forward pass prefetches weights for its backward pass. If none has followed, they are still in flight.
        if any(getattr(parameter, "ds_status", None) is ZeroParamStatus.INFLIGHT for parameter in parameters):
            self.engine.optimizer.empty_partition_cache()
        return deepspeed.zero.GatheredParameters(list(parameters))  # type: ignore[no-any-return]  # no type hints
