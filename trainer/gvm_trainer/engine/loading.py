"""Loads the policy, its KL reference and frozen models, sharded for DeepSpeed. All ranks call every method."""

from collections.abc import Callable
from typing import Any

import deepspeed
import torch
from transformers.integrations.deepspeed import HfDeepSpeedConfig

from gvm_api.spec import JobSpec, ModelSpec
from gvm_host.model_source import locate
from gvm_trainer.engine.model.adapter import add_adapter, without_adapter
from gvm_trainer.engine.model.policy_model import TokenLogprobs, head_chunks
from gvm_trainer.engine.model.pretrained import choose_frequencies, derive_buffers, load_pretrained
from gvm_trainer.engine.model.starting_adapter import StartingAdapter
from gvm_trainer.engine.model.vision import Vision
from gvm_trainer.engine.state.reference import TunedReference, share_frozen_weights
from gvm_trainer.losses.terms import TokenScores


class ModelLoader:
    """Loads the models of one job. `config` is DeepSpeed's."""

    def __init__(self, spec: JobSpec, config: dict[str, Any], *, device: torch.device, dtype: torch.dtype) -> None:
        self._spec, self._config, self._device, self._dtype = spec, config, device, dtype
        # While this object exists, transformers shards a ZeRO-3 model while loading it, so no rank ever holds all of
        # it.
        self._sharded_loading = HfDeepSpeedConfig(config) if spec.learner.zero_stage == 3 else None  # type: ignore[no-untyped-call]  # transformers
        self._source = locate(spec.model)

    def starting_model(self) -> TokenLogprobs:
        """The job's model, before `add_adapter`. Without `model.lora`, a starting adapter is merged into it."""
        return self._load(self._spec.model, merges_adapter=self._spec.model.lora is None)

    def add_adapter(self, policy: TokenLogprobs) -> None:
        """Add the adapter that the job trains, if it has one."""
        lora = self._spec.model.lora
        if lora is not None and self._source.adapter is not None:
            StartingAdapter.read(self._source.adapter, policy.model).add_to(policy.model, lora)
        elif lora is not None:
            add_adapter(policy.model, lora)

    def reference(self, policy: TokenLogprobs) -> tuple[Callable[..., TokenScores] | None, TunedReference | None]:
        """The KL reference, if the loss needs one, and with `sft` the weights of it that fine-tuning replaces."""
        spec = self._spec
        if spec.algorithm.kl_coefficient <= 0:
            return None, None
        if spec.sft is not None:
            copy = self.starting_model()
            self.add_adapter(copy)
            if spec.learner.zero_stage < 3:
                share_frozen_weights(policy, copy)
            frozen = self._freeze(copy)
            return frozen, TunedReference(policy, frozen)
        if spec.model.lora is not None and self._source.adapter is None:
            return without_adapter(policy), None
        return self.frozen(spec.model), None

    def frozen(self, model: ModelSpec) -> TokenLogprobs:
        """A model that is not trained, sharded like the policy."""
        return self._freeze(self._load(model, merges_adapter=True))

    def _load(self, model_spec: ModelSpec, *, merges_adapter: bool) -> TokenLogprobs:
        spec, batch_tokens = self._spec, self._spec.learner.micro_batch_tokens
        source = self._source if model_spec is spec.model else locate(model_spec)
        model = load_pretrained(model_spec, source.weights, dtype=self._dtype)
        if self._sharded_loading is not None:
            derive_buffers(model)
        choose_frequencies(model, longest=spec.longest_sequence)
        if merges_adapter and source.adapter is not None:
            StartingAdapter.read(source.adapter, model).merge_into(model)
        chunks = head_chunks(num_tokens=batch_tokens, num_vocab=model.config.get_text_config().vocab_size)
        return TokenLogprobs(
            model,
            head_chunks=chunks,
            chunk_tokens=None if spec.learner.zero_stage == 3 else -(-batch_tokens // chunks),
            temperature=spec.rollout.temperature,
            vision=Vision(spec, model) if spec.has_images else None,
        )

    def _freeze(self, model: TokenLogprobs) -> TokenLogprobs:
        model.eval().requires_grad_(False)
        if self._spec.learner.zero_stage < 3:
            return model.to(self._device)
        config = {key: value for key, value in self._config.items() if key != "gradient_clipping"}
        engine, *_ = deepspeed.initialize(model=model, config=config)
        engine.eval()
        return engine  # type: ignore[no-any-return]  # DeepSpeed has no type hints
