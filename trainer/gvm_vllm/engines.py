"""vLLM weight-transfer engines that read safetensors: `gvm_http` and `gvm_filesystem`.

An update consists of two calls of `/update_weights`: `{"stage": "fetch", "shards": […]}` fetches and verifies the files
without changing the model, and `{"stage": "load"}` loads them. In between, the learner waits for all servers, so a bad
transfer to one of them changes none. vLLM records the policy version in `/finish_weight_update`.
"""

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any, Literal

from torch import Tensor
from vllm.distributed.weight_transfer.base import (
    WeightTransferEngine,
    WeightTransferInitInfo,
    WeightTransferUpdateInfo,
)
from vllm.model_executor.model_loader import DefaultModelLoader, RunaiModelStreamerLoader, get_model_loader

from gvm_vllm.fingerprints import AdapterInputs, fingerprint, fingerprints_of, unquantised
from gvm_vllm.merged_adapter import is_adapter, merged
from gvm_vllm.reloading import can_load_in_place, load_in_place, reload
from gvm_vllm.served_adapter import ServedAdapter
from gvm_vllm.shards import HttpSource, Shard, Spool, WeightsRejectedError, iterate_tensors, stop_sharing, verify


class WeightsUndefinedError(RuntimeError):
    """Loading failed halfway, so the model's weights are neither the old nor the new ones. Restart the server."""


@dataclass
class HttpInitInfo(WeightTransferInitInfo):  # type: ignore[misc]  # vLLM has no type hints
    """How to reach the learner: bearer token, seconds without data before a download fails, attempts per shard."""

    token: str = field(repr=False)
    timeout_seconds: float = 120.0
    attempts: int = 3


@dataclass
class FilesystemInitInfo(WeightTransferInitInfo):  # type: ignore[misc]  # as above
    """The only directory from which shards may be read, as this server sees it."""

    directory: str


@dataclass
class StagedUpdateInfo(WeightTransferUpdateInfo):  # type: ignore[misc]  # as above
    """One of the two calls of an update. `shards` describes the learner's files, and is only used when fetching."""

    stage: Literal["fetch", "load"]
    shards: list[dict[str, Any]] = field(default_factory=list)


class StagedEngine(WeightTransferEngine[Any, StagedUpdateInfo]):  # type: ignore[misc]  # as above
    """Verifies files before loading them. Subclasses define where they come from."""

    update_info_cls = StagedUpdateInfo

    _shards: list[Shard]
    _paths: list[Path]
    served: ServedAdapter | None = None

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self.adapter_inputs = AdapterInputs()
        if self.vllm_config.lora_config is not None:
            self.served = ServedAdapter(self.model)

    @abstractmethod
    def _fetch(self, shards: Sequence[Shard]) -> list[Path]:
        """A local, verified file for each shard. Raises WeightsRejectedError."""

    def _release(self) -> None:
        """Delete what `_fetch` created."""

    def start_weight_update(self) -> None:
        """Discard an earlier unfinished update. Only the load stage changes the model."""
        self._forget()

    def receive_weights(self, update_info: StagedUpdateInfo) -> None:
        """Fetch and verify the files, or load those fetched before.

        Raises:
            ValueError: the announcement is invalid.
            WeightsRejectedError: the files differ from the announcement. The model is unchanged.
            WeightsUndefinedError: loading failed. The model cannot be used.
        """
        if update_info.stage == "fetch":
            self._shards = [Shard.from_wire(wire) for wire in update_info.shards]
            self._paths = self._fetch(self._shards)
        elif not self._paths:
            raise WeightsRejectedError("nothing was fetched: call update_weights with stage 'fetch' first")
        else:
            try:
                self._load()
            finally:
                self._forget()

    def _load(self) -> None:
        weights = iterate_tensors(self._paths, self._shards)
        has_adapter = is_adapter(name for shard in self._shards for name in shard.names)
        if has_adapter:
            adapter = dict(weights)
            self._record_inputs(adapter)
            weights = iter(adapter.items())
        if self.served is not None:
            self.served.replace(weights)
            return
        try:
            load = load_in_place if has_adapter and can_load_in_place(self.model, self.model_config) else reload
            missing = load(self.model, self.model_config, self._merged(weights) if has_adapter else weights)
        except Exception as error:  # whatever the model's loader raises, the weights are now undefined
            raise WeightsUndefinedError(f"loading the fetched weights failed: {error!r}") from error
        # Layers that received nothing keep the old weights, but a policy must not mix two versions.
        if missing:
            raise WeightsUndefinedError(f"no weights came for {', '.join(missing[:5])} ({len(missing)} in all)")

    def _record_inputs(self, adapter: dict[str, Tensor]) -> None:
        base, dtype = self.adapter_inputs.base, self.model_config.dtype
        # Other loaders cannot list the weights. The learner then warns that it compares none.
        if not base and isinstance(self._loader(), DefaultModelLoader | RunaiModelStreamerLoader):
            base = {}
            for name, weight in unquantised(self._base_weights()):
                base |= fingerprints_of(name, weight.to(dtype))
        self.adapter_inputs = AdapterInputs(base, {name: fingerprint(matrix) for name, matrix in adapter.items()})

    def _merged(self, adapter: Iterator[tuple[str, Tensor]]) -> Iterator[tuple[str, Tensor]]:
        """The weights that this server started with, with the adapter added."""
        names = getattr(self.model, "hf_to_vllm_mapper", None)
        return merged(
            self._base_weights(),
            adapter,
            dtype=self.model_config.dtype,
            device=self.device,
            renamed=str if names is None else names.get_rename_mapper().map_name,
            on_merged=lambda name, weight: self.adapter_inputs.merged.update({name: fingerprint(weight)}),
        )

    def _base_weights(self) -> Iterator[tuple[str, Tensor]]:
        yield from self._loader().get_all_weights(self.model_config, self.model)

    def _loader(self) -> Any:
        config = self.vllm_config.load_config
        # Mistral's models also come in files with other names for the weights, which vLLM would prefer.
        load_format = "hf" if config.load_format in ("auto", "mistral") else config.load_format
        return get_model_loader(replace(config, load_format=load_format, use_tqdm_on_load=False))

    def finish_weight_update(self) -> None:
        """Delete files that were fetched but not loaded. The load stage itself finalises the model."""
        self._forget()

    def shutdown(self) -> None:
        """Delete what was fetched."""
        self._forget()

    def _forget(self) -> None:
        self._shards, self._paths = [], []
        self._release()


class HttpWeightEngine(StagedEngine):
    """`gvm_http`: downloads shards from the learner's file server into a private directory."""

    init_info_cls = HttpInitInfo

    _source: HttpSource | None = None
    _spool: Spool | None = None

    def init_transfer_engine(self, init_info: HttpInitInfo) -> None:
        """Remember how to reach the learner."""
        if init_info.attempts < 1:
            raise ValueError(f"attempts: got {init_info.attempts}, at least 1 is needed")
        self._source = HttpSource(**asdict(init_info))

    def _fetch(self, shards: Sequence[Shard]) -> list[Path]:
        if self._source is None:
            raise WeightsRejectedError("call init_weight_transfer_engine first")
        self._spool = Spool()
        return self._source.fetch(shards, Path(self._spool.name))

    def _release(self) -> None:
        if self._spool is not None:
            stop_sharing(Path(self._spool.name).iterdir())
            self._spool.cleanup()
            self._spool = None


class FilesystemWeightEngine(StagedEngine):
    """`gvm_filesystem`: reads shards from a directory shared with the learner, without copying them."""

    init_info_cls = FilesystemInitInfo

    _directory: Path | None = None

    def init_transfer_engine(self, init_info: FilesystemInitInfo) -> None:
        """Remember the directory from which shards may be read."""
        self._directory = Path(init_info.directory).resolve()

    def _fetch(self, shards: Sequence[Shard]) -> list[Path]:
        if self._directory is None:
            raise WeightsRejectedError("call init_weight_transfer_engine first")
        paths = [(self._directory / shard.location).resolve() for shard in shards]
        for shard, path in zip(shards, paths, strict=True):
            if not path.is_relative_to(self._directory):
                raise WeightsRejectedError(f"{shard.location}: lies outside {self._directory}")
            verify(shard, path)
        return paths
