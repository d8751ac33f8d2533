"""The model in DeepSpeed: updates, scores, weights and state.

Every method is collective: all ranks call it, and each does its part. Samples and other arrays are the leader's; the
other ranks pass None and receive their share.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any, cast

import deepspeed
import numpy as np
import torch
import torch.distributed as dist
from deepspeed.runtime.zero.partition_parameters import ZeroParamStatus
from torch import Tensor, nn
from transformers.integrations.deepspeed import HfDeepSpeedConfig

from gvm_api import resolved
from gvm_api.spec import AlgorithmSpec, JobSpec, ModelSpec
from gvm_host.model_source import locate
from gvm_trainer.disk.checksums import Sums
from gvm_trainer.engine.deepspeed_config import deepspeed_config
from gvm_trainer.engine.deepspeed_patches import choosing_optimizer, patch_deepspeed
from gvm_trainer.engine.fingerprint import Fingerprint, fingerprints_of
from gvm_trainer.engine.gang import Gang, Tensors
from gvm_trainer.engine.grad_norms.gradients import require_closed_form, score_batch
from gvm_trainer.engine.grad_norms.signed_gradients import SignedGradientSum
from gvm_trainer.engine.hooks import ForwardHook
from gvm_trainer.engine.learning_rate import learning_rate
from gvm_trainer.engine.model.adapter import (
    adapter_parameters,
    add_adapter,
    weights,
    without_adapter,
    write_adapter,
)
from gvm_trainer.engine.model.dither import dithered
from gvm_trainer.engine.model.kernels import kernel_warning
from gvm_trainer.engine.model.packing_check import carries_state
from gvm_trainer.engine.model.policy_model import TokenLogprobs, head_chunks
from gvm_trainer.engine.model.prefix_check import kernel_fault, model_fault
from gvm_trainer.engine.model.pretrained import (
    choose_frequencies,
    derive_buffers,
    load_pretrained,
    save_pretrained,
    switch_off_dropout,
)
from gvm_trainer.engine.model.prompt_features import pool_hidden_states, projection
from gvm_trainer.engine.model.starting_adapter import StartingAdapter
from gvm_trainer.engine.model.vision import Vision
from gvm_trainer.engine.scatter import Batch, Shard, scatter
from gvm_trainer.engine.scoring_batch import ScoringBatch, collate_scoring
from gvm_trainer.engine.sketches import HeadSketch, SketchSum
from gvm_trainer.engine.state.optimizer_state import reset_moments
from gvm_trainer.engine.state.random_states import seed_everything
from gvm_trainer.engine.state.reference import TunedReference, share_frozen_weights
from gvm_trainer.engine.state.saved_state import load_state, save_state
from gvm_trainer.engine.update_gate import UpdateGate
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.images.placement import ModelInput
from gvm_trainer.losses.batching import TokenBatch, TrainingBatch, collate, collate_sequences
from gvm_trainer.losses.policy_loss import PolicyLoss
from gvm_trainer.losses.stats import LossStats
from gvm_trainer.losses.terms import TokenScores
from gvm_trainer.process.hardware import RankFacts, survey
from gvm_trainer.process.stopping import StoppedError
from gvm_trainer.samples import Logprobs, Mask, SequenceScore, TokenSequence, TrainingSample


class Engine:
    """The policy, its optimiser, and the frozen reference policy if the loss needs it.

    Create it with `factory.engine.build_engine`. `hooks_of` is called once the policy is loaded, and may `load_frozen`.
    """

    def __init__(
        self,
        spec: JobSpec,
        gang: Gang,
        loss_of: Callable[[AlgorithmSpec], PolicyLoss],
        hooks_of: Callable[["Engine"], Iterable[ForwardHook]],
    ) -> None:
        self.spec, self.gang = spec, gang
        seed_everything(spec.algorithm.seed)
        patch_deepspeed(gang.device)
        # Uses the gang's process group. Sharded loading must know its size before the first engine exists.
        deepspeed.init_distributed(dist_backend=dist.get_backend())
        self.config = deepspeed_config(spec.learner, is_bfloat16=self.is_bfloat16, num_ranks=gang.size)
        # While this object exists, transformers shards a ZeRO-3 model while loading it, so no rank ever holds all of
        # it.
        self._sharded_loading = _sharded_loading(self.config) if spec.learner.zero_stage == 3 else None
        self.source = locate(spec.model)
        self.loss = loss_of(spec.algorithm)
        policy = self._token_logprobs(spec.model, merges_adapter=spec.model.lora is None)
        if spec.allocation.measures_grad_norms:
            require_closed_form(policy, spec.allocation.grad_norm.parameters)
        self._add_adapter(policy)
        if spec.learner.gradient_checkpointing:
            offload = bool(spec.learner.offload_activations) and gang.device.type == "cuda"  # a CPU cannot pin memory
            policy.model.gradient_checkpointing_enable({"use_reentrant": False}, offload=offload)
        optimizer = torch.optim.AdamW(
            _parameter_groups(policy, spec.learner.weight_decay),
            lr=spec.learner.learning_rate,
            betas=spec.learner.adam_betas,
            eps=spec.learner.adam_epsilon,
            fused=True,  # otherwise a step takes up to 8 bytes per parameter for intermediate results
        )
        with choosing_optimizer(spec.learner, self.config):
            self.engine, *_ = deepspeed.initialize(model=policy, optimizer=optimizer, config=self.config)
        self._tuned_reference: TunedReference | None = None
        self.reference = self._load_reference() if spec.algorithm.kl_coefficient > 0 else None
        self._hooks = list(hooks_of(self))
        self.auxiliary_models = [model for hook in self._hooks for model in hook.models]
        self.num_updates = 0
        self.warnings: list[str] = []
        self._pad_for_models_with_a_state()
        self.shares_prefixes = self._can_share_prefixes()
        if spec.learner.zero_stage == 3:  # a checkpoint may replace the weights that these checks have gathered
            self.engine.optimizer.empty_partition_cache()
        if warning := kernel_warning(policy.model.config, gang.device):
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
        shard = self._scatter(samples, lambda at: partial(collate, [samples[i] for i in at]))
        total = torch.zeros(1 + len(LossStats.__dataclass_fields__), dtype=torch.float64)
        rows: list[Tensors] = []
        is_gated, gate, logprobs = self.gang.decide(gate is not None), gate or UpdateGate(), []
        for number, batch in enumerate(shard, start=1):
            if is_gated and number > 1 and self.gang.decide(gate.should_stop()):
                raise StoppedError
            self.engine.set_gradient_accumulation_boundary(number == len(shard))
            batch = batch.to(self.gang.device)
            reference_logprobs = self._reference_logprobs(batch)  # first, while there are no activations in memory
            scores, measured = self._forward(batch)
            rows.append(measured)
            loss, stats = self.loss(scores, batch, reference_logprobs)
            logprobs.append(scores.logprobs.detach())
            if is_gated and number == len(shard) and not self._allows_step(gate, shard, samples, logprobs):
                loss = loss + scores.logprobs.sum() * math.nan  # every kind of optimiser then drops its gradients
            self._backward(loss)
            total += torch.cat([loss.detach().double().reshape(1).cpu(), stats.stacked().cpu()])
        grad_norm = self._step()
        dist.all_reduce(total, group=self.gang.control)
        update_stats = UpdateStats(
            loss=float(total[0]),
            grad_norm=grad_norm,
            learning_rate=float(self.engine.optimizer.param_groups[0]["lr"]),
            num_samples=len(samples),
            means=LossStats.from_stacked(total[1:]).means(),
            num_computed=shard.num_computed,
            **{name: self._gather_rows(shard, [batch_rows[name] for batch_rows in rows]) for name in rows[0]},
        )
        self.num_updates += not update_stats.is_skipped
        if update_stats.is_skipped:
            self._forget_gradients()
        return update_stats

    def _allows_step(
        self, gate: UpdateGate, shard: Shard[Batch], samples: Sequence[TokenSequence], logprobs: list[Tensor]
    ) -> bool:
        gathered = self.gang.gather({"logprobs": torch.cat(logprobs).float().cpu()})["logprobs"]
        return self.gang.decide(self.gang.is_leader and gate.allows_step(_by_sequence(gathered, shard, samples)))

    def sft_update(self, sequences: Sequence[TokenSequence] | None, rate: float) -> tuple[float, float]:
        """One step on the mean of −log π over all learned tokens, at temperature 1. Returns loss and gradient norm."""
        self._begin_update(rate)
        shard = self._scatter_tokens(sequences or ())
        num_tokens = torch.tensor(sum(int(sequence.is_scored.sum()) for sequence in sequences or ()))
        dist.broadcast(num_tokens, 0, group=self.gang.control)
        total = torch.zeros((), dtype=torch.float64)
        with self.policy.at_temperature(1.0):
            for number, batch in enumerate(shard, start=1):
                self.engine.set_gradient_accumulation_boundary(number == len(shard))
                loss = -self.engine(batch.to(self.gang.device)).logprobs.sum() / int(num_tokens)
                self._backward(loss)
                total += loss.detach().cpu()
        grad_norm = self._step()
        dist.all_reduce(total, group=self.gang.control)
        self.num_updates += 1
        return float(total), grad_norm

    def finish_sft(self) -> None:
        """Make the policy the KL reference, and start Adam anew, because the next gradients have another scale."""
        reset_moments(self.engine)
        self.num_updates = 0
        if self._tuned_reference is not None:
            self._tuned_reference.copy_policy(self.gathered)

    def _backward(self, loss: Tensor) -> None:
        # DeepSpeed averages over ranks, but the loss is a sum. An infinite loss can have finite gradients.
        self.engine.backward(loss * self.gang.size * torch.where(loss.isfinite(), 1.0, math.nan))

    def _step(self) -> float:
        """Apply the gradient if it is finite, and return its norm before clipping."""
        unsharded_norm = self._unsharded_grad_norm()
        if unsharded_norm is None or unsharded_norm.isfinite():  # sharding optimisers skip such steps themselves
            self.engine.step()
        else:
            self.policy.zero_grad(set_to_none=True)
        return float(self.engine.get_global_grad_norm() if unsharded_norm is None else unsharded_norm)

    def _forward(self, batch: TrainingBatch) -> tuple[TokenScores, Tensors]:
        """The policy's scores of a micro-batch, and its rows of the arrays in `UpdateStats`."""
        arguments = {name: value for hook in self._hooks for name, value in hook.before_forward(batch).items()}
        scores = self.engine(batch, **arguments)
        rows = {name: row for hook in self._hooks for name, row in hook.after_forward(batch, scores).items()}
        if (masked := self.loss.masked(scores, batch)) is not None:
            rows["masked"] = masked
        return scores, rows

    def _forget_gradients(self) -> None:
        """With an offloaded optimiser, DeepSpeed 0.19 would add the next gradients to those of a skipped step."""
        engine = self.engine
        summed = engine.optimizer.averaged_gradients if engine.zero_optimization() and engine.zero_cpu_offload() else {}
        for group in summed:
            summed[group] = None

    def _scatter(
        self,
        sequences: Sequence[TokenSequence],
        collator: Callable[[list[int]], Callable[[], Batch]],
        *,
        may_share: bool = True,
    ) -> Shard[Batch]:
        """Divide sequences among the ranks. Measurements that need each sequence's own activations may not share."""
        return scatter(
            self.gang,
            sequences,
            collator,
            max_tokens=self.spec.learner.micro_batch_tokens,
            width=self.policy.model.config.get_text_config().hidden_size,
            is_padded=not self.policy.takes_rows,
            shares_prefixes=self.shares_prefixes and may_share,
        )

    def _pad_for_models_with_a_state(self) -> None:
        """Stop packing for a model that turns out to mix sequences. The reference is like the policy."""
        dtype = torch.bfloat16 if self.is_bfloat16 else torch.float32
        for module in (module for module in (self.policy, *self.auxiliary_models) if module.takes_rows):
            self.engine.eval()
            answers = [False] * self.gang.size
            dist.all_gather_object(answers, carries_state(module, self.gang.device, dtype), group=self.gang.control)
            if any(answers):
                module.pad_sequences()
                name = type(module.model).__name__
                self.warnings.append(f"the learner pads sequences, because {name} carries a state from one to the next")
                if module is self.policy and isinstance(self.reference, nn.Module):
                    cast(TokenLogprobs, self.reference).pad_sequences()

    def _can_share_prefixes(self) -> bool:
        """Whether all models give the same results with shared prefixes. The reference is like the policy."""
        modules = [self.policy, *self.auxiliary_models]
        if not all(module.takes_rows for module in modules):
            return False
        self.engine.eval()
        device, dtype = self.gang.device, torch.bfloat16 if self.is_bfloat16 else torch.float32
        for check in [partial(kernel_fault), *(partial(model_fault, module) for module in modules)]:
            faults: list[str | None] = [None] * self.gang.size
            dist.all_gather_object(faults, check(device, dtype), group=self.gang.control)
            if fault := next(filter(None, faults), None):
                self.warnings.append(f"the learner does not share prefixes, which makes it slower, because {fault}")
                return False
        return True

    def _scatter_tokens(self, sequences: Sequence[TokenSequence], *, may_share: bool = True) -> Shard[TokenBatch]:
        return self._scatter(
            sequences, lambda at: partial(collate_sequences, [sequences[i] for i in at]), may_share=may_share
        )

    def _gather_rows(self, shard: Shard[Batch], rows: Sequence[Tensor]) -> np.ndarray | None:
        """Leader: one row per sequence, in their order. None on the other ranks."""
        gathered = self.gang.gather({"rows": torch.cat(list(rows)).cpu()})["rows"]
        return np.stack(shard.in_order(gathered.numpy())) if self.gang.is_leader else None

    def head_sketch(self) -> HeadSketch:
        """The run's random maps, on this rank's device."""
        num_vocab, width = whole_shape(self.policy.head.weight)
        return HeadSketch(num_vocab=num_vocab, width=width, seed=self.spec.algorithm.seed).to(self.gang.device)

    def score(
        self,
        sequences: Sequence[TokenSequence] | None,
        coefficients: np.ndarray | None,
        with_norms: bool,
        dither: float = 0.0,
        seed: int = 0,
    ) -> tuple[list[SequenceScore], list[float]]:
        """Log-probabilities, gradient norms, and ‖Σ_b c[b, k]·g_b‖² for each column of `coefficients`.

        All are empty except on the leader.

        Args:
            sequences: B sequences.
            coefficients: [B, K], or None for no sums.
            with_norms: False only computes log-probabilities, which takes a single forward pass.
            dither: see `dithered`.
            seed: the same.
        """
        self.engine.eval()
        sequences = sequences or ()
        columns = np.zeros((len(sequences), 0)) if coefficients is None else coefficients
        shard = self._scatter(
            sequences,
            lambda at: partial(collate_scoring, [sequences[i] for i in at], columns[at]),
            may_share=not with_norms,
        )
        signed = self._signed_sum(next(iter(shard)).coefficients.shape[1])
        with dithered(self.policy, dither, seed, self.gang.device):
            scored = [self._score_batch(batch.to(self.gang.device), signed, with_norms=with_norms) for batch in shard]
        gathered = self.gang.gather(
            {name: torch.cat([batch_scores[name] for batch_scores in scored]).cpu() for name in scored[0]}
        )
        sums: list[float] = []
        if signed is not None:
            dist.reduce(signed.sums, 0)
            sums = signed.sq_norms().tolist()
        if not self.gang.is_leader:
            return [], []
        logprobs = _by_sequence(gathered["logprobs"], shard, sequences)
        norms = shard.in_order(gathered["grad_norms"].tolist())
        rows = zip(logprobs, norms, shard.num_computed, strict=True)
        return [SequenceScore(row, norm if with_norms else None, num) for row, norm, num in rows], sums

    @torch.no_grad()
    def prompt_features(self, prompts: Sequence[ModelInput] | None) -> np.ndarray | None:
        """Features of each prompt from the final hidden states (the head's inputs), float32 [m, D] with D at most 256.

        See `prompt_features.pool_hidden_states`. If there are more, a fixed random projection reduces them.
        None except on the leader.
        """
        self.engine.eval()
        sequences = [TokenSequence(prompt_token_ids=p, response_token_ids=np.empty(0, np.int32)) for p in prompts or ()]
        shard = self._scatter_tokens(sequences, may_share=False)
        rows = []
        for batch in shard:
            tokens = batch.to(self.gang.device)
            rows.append(pool_hidden_states(self.policy(tokens, without_head=True), tokens))
        matrix = projection(rows[0].shape[1], self.gang.device)
        return self._gather_rows(shard, rows if matrix is None else [features @ matrix for features in rows])

    @torch.no_grad()
    def sketch(self, sequences: Sequence[TokenSequence] | None) -> np.ndarray | None:
        """Sketches [B, K] of the sequences' score gradients, from a forward pass alone. None except on the leader."""
        self.engine.eval()
        shard = self._scatter_tokens(sequences or ())
        maps = self.head_sketch()
        sums = []
        for batch in shard:
            sums.append(SketchSum(maps, num_samples=len(batch.lengths)))
            self.policy(batch.to(self.gang.device), sums[-1])
        return self._gather_rows(shard, [sketch_sum.sketches() for sketch_sum in sums])

    def survey(self) -> list[RankFacts]:
        """What each rank runs on, see `hardware`."""
        return survey(self.gang.device, self.gang.control)

    def _score_batch(self, batch: ScoringBatch, signed: SignedGradientSum | None, *, with_norms: bool) -> Tensors:
        """Log-probabilities [R], and gradient norms [B], which are NaN unless requested."""
        if not with_norms:
            with torch.no_grad():
                logprobs = self.policy(batch).logprobs
            return {"logprobs": logprobs, "grad_norms": logprobs.new_full((len(batch.lengths),), math.nan)}
        scored = score_batch(
            self.policy,
            batch,
            parameters=self.spec.allocation.grad_norm.parameters,
            gathered=self.gathered,
            signed_sum=signed,
            coefficients=None if signed is None else batch.coefficients,
        )
        return {"logprobs": scored.logprobs, "grad_norms": scored.sq_norms.sqrt()}

    def _signed_sum(self, num_columns: int) -> SignedGradientSum | None:
        if not num_columns:
            return None
        shape = whole_shape(self.policy.head.weight)
        if self.spec.allocation.grad_norm.parameters == "adapter":
            shape = (sum(math.prod(whole_shape(matrix)) for matrix in adapter_parameters(self.policy.model)),)
        return SignedGradientSum(num_columns=num_columns, shape=shape, device=self.gang.device)

    def each_weight(self, trained_only: bool = False) -> Iterator[tuple[str, Tensor]]:
        """Every weight under its Hugging Face name, gathered from all ranks until the next one is requested.

        All ranks must iterate over all of them, because each weight is gathered when it is reached.

        Args:
            trained_only: return only the matrices of an adapter, if there is one; see `adapter.weights`.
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

    def load_state(self, directory: str) -> None:
        """Restore what `save_state` wrote."""
        self.num_updates = load_state(self.engine, self.gang, Path(directory), self._tuned_reference)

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
        models = (self.policy, self.reference, *self.auxiliary_models)
        modules = [model for model in models if isinstance(model, nn.Module)]
        for parameter in (p for module in modules for p in module.parameters() if not p.requires_grad):
            parameter.data = parameter.data.to(device)

    def _token_logprobs(self, spec: ModelSpec, *, merges_adapter: bool) -> TokenLogprobs:
        source = self.source if spec is self.spec.model else locate(spec)
        model = load_pretrained(spec, source.weights, dtype=torch.bfloat16 if self.is_bfloat16 else torch.float32)
        if self._sharded_loading is not None:
            derive_buffers(model)
        choose_frequencies(model, longest=self.spec.longest_sequence)
        if merges_adapter and source.adapter is not None:
            StartingAdapter.read(source.adapter, model).merge_into(model)
        num_vocab = model.config.get_text_config().vocab_size
        chunks = head_chunks(num_tokens=self.spec.learner.micro_batch_tokens, num_vocab=num_vocab)
        vision = Vision(self.spec, model) if self.spec.has_images else None
        chunk_tokens = None if self.spec.learner.zero_stage == 3 else -(-self.spec.learner.micro_batch_tokens // chunks)
        return TokenLogprobs(
            model,
            head_chunks=chunks,
            chunk_tokens=chunk_tokens,
            temperature=self.spec.rollout.temperature,
            vision=vision,
        )

    def _add_adapter(self, policy: TokenLogprobs) -> None:
        lora = self.spec.model.lora
        if lora is not None and self.source.adapter is not None:
            StartingAdapter.read(self.source.adapter, policy.model).add_to(policy.model, lora)
        elif lora is not None:
            add_adapter(policy.model, lora)

    def _load_reference(self) -> Callable[..., TokenScores]:
        if self.spec.sft is not None:
            copy = self._token_logprobs(self.spec.model, merges_adapter=self.spec.model.lora is None)
            self._add_adapter(copy)
            if self.spec.learner.zero_stage < 3:
                share_frozen_weights(self.policy, copy)
            frozen = self._freeze(copy)
            self._tuned_reference = TunedReference(self.policy, frozen)
            return frozen
        if self.spec.model.lora is not None and self.source.adapter is None:
            return without_adapter(self.policy)
        return self.load_frozen(self.spec.model)

    def load_frozen(self, spec: ModelSpec) -> TokenLogprobs:
        """Load a model that is not trained, sharded like the policy."""
        return self._freeze(self._token_logprobs(spec, merges_adapter=True))

    def _freeze(self, model: TokenLogprobs) -> TokenLogprobs:
        model.eval().requires_grad_(False)
        if self.spec.learner.zero_stage < 3:
            return model.to(self.gang.device)
        config = {key: value for key, value in self.config.items() if key != "gradient_clipping"}
        engine, *_ = deepspeed.initialize(model=model, config=config)
        engine.eval()
        return engine  # type: ignore[no-any-return]  # DeepSpeed has no type hints

    def _reference_logprobs(self, tokens: TokenBatch) -> Tensor | None:
        if self.reference is None:
            return None
        with torch.no_grad():
            scores = self.reference(tokens)
        return scores.logprobs

    @property
    def is_bfloat16(self) -> bool:
        """Whether the policy computes in bfloat16 instead of float32."""
        return resolved.dtype(self.spec.model, on_gpu=self.gang.device.type == "cuda") == "bfloat16"

    def _begin_update(self, rate: float) -> None:
        self.engine.train()
        switch_off_dropout(self.policy.model)
        for group in self.engine.optimizer.param_groups:
            group["lr"] = rate

    def _unsharded_grad_norm(self) -> Tensor | None:
        """The norm before clipping. Only needed without a sharding optimiser, which reports it itself."""
        if self.engine.zero_optimization():
            return None
        return nn.utils.get_total_norm([p.grad for p in self.policy.parameters() if p.grad is not None])

    def gathered(self, parameters: Sequence[Tensor]) -> AbstractContextManager[object]:
        """A block in which every rank has these parameters in full."""
        if self.spec.learner.zero_stage < 3:
            return nullcontext()
        # A forward pass prefetches weights for its backward pass. If none has followed, they are still in flight.
        if any(getattr(parameter, "ds_status", None) is ZeroParamStatus.INFLIGHT for parameter in parameters):
            self.engine.optimizer.empty_partition_cache()
        return deepspeed.zero.GatheredParameters(list(parameters))  # type: ignore[no-any-return]  # no type hints


def _by_sequence(logprobs: Tensor, shard: Shard[Batch], sequences: Sequence[TokenSequence]) -> list[Logprobs]:
    """Leader: divide the log-probabilities of all ranks among their sequences."""
    lengths = [int(sequences[i].is_scored.sum()) if i >= 0 else 0 for i in shard.order]
    rows = shard.in_order(torch.split(logprobs, lengths))
    return [_zero_outside_mask(row, sequence.is_scored) for sequence, row in zip(sequences, rows, strict=True)]


def _zero_outside_mask(logprobs: Tensor, mask: Mask) -> Logprobs:
    """The log-probabilities of the tokens in a mask, with 0 for the others."""
    whole = np.zeros(len(mask), np.float32)
    whole[mask] = logprobs.numpy()
    return whole


def _sharded_loading(config: dict[str, Any]) -> object:
    return HfDeepSpeedConfig(config)  # type: ignore[no-untyped-call]  # transformers has no type hints here


def _parameter_groups(policy: nn.Module, weight_decay: float) -> list[dict[str, Any]]:
    """Weight decay for matrices, but not for biases and norms."""
    named = [(name, p) for name, p in policy.named_parameters() if p.requires_grad]
    matrices = [p for _, p in named if len(whole_shape(p)) >= 2]
    vectors = [p for _, p in named if len(whole_shape(p)) < 2]
    groups = [{"params": matrices, "weight_decay": weight_decay}, {"params": vectors, "weight_decay": 0.0}]
    return [group for group in groups if group["params"]]


def whole_shape(parameter: Tensor) -> tuple[int, ...]:
    """A parameter's full shape, even if each rank only has a part of it."""
    return tuple(getattr(parameter, "ds_shape", parameter.shape))
