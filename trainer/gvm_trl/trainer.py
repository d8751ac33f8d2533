"""A GRPOTrainer whose data loader chooses the prompts, and whose rewards are credited to the rows that got them.

Everything between the loader and the rewards is left to TRL and to the user's subclass. The main process chooses for
all processes.
"""

import hashlib
import json
import logging
import reprlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import torch
from accelerate.utils import broadcast_object_list, gather_object  # type: ignore[import-untyped]  # has no type hints
from datasets import Dataset
from transformers.trainer_utils import PREFIX_CHECKPOINT_DIR, has_length
from trl import GRPOTrainer

from gvm_allocator.allocation.arrays import FloatArray
from gvm_tasks.prompts.rate_cells import as_results
from gvm_trl.acceptance import RewardThreshold
from gvm_trl.loader import ChoosingLoader, is_replaceable
from gvm_trl.row_identity import Row, RowFinder
from gvm_trl.selector import Selector

logger = logging.getLogger(__name__)

_STATE_FILE = "gvm_selection.json"
_PREDICTOR_FOLDER = "gvm_predictor"
_SAMPLES_OF_A_RATE = 8
_ABOUT_THE_REWARD = (
    "GVMTrainer skips solved prompts, so `reward`, which only covers the chosen ones, may fall while the model "
    "improves. Watch `reward_mean_uniform`, an estimate for the whole data set, or the results on an eval_dataset."
)
_BATCHES_AHEAD = 2
"""How many batches a subclass may read in advance without a warning."""


class GVMTrainer(GRPOTrainer):  # type: ignore[misc]  # TRL has no type hints
    """A GRPOTrainer that chooses its prompts. Takes the arguments of GRPOTrainer, and the following.

    Args:
        accept_by: the name of the reward function whose differences within a group decide the choice. Give a list if
            each task has its own function, which returns None for the other tasks. Unset: the weighted sum of all.
        accept_threshold: the lowest value of that reward, before `reward_weights`, that counts as right. It keeps
            extreme rewards from hiding the difference between right and wrong.
        known_rates: a column of `train_dataset` with acceptance rates to start from, such as 0.25 or "2/8".
        candidates_per_prompt: how many prompts are considered for each one that is sampled.
        predict_rates: also choose by the results of prompts with a similar length and similar tokens, as gvm_auto
            does, so that prompts need not come back.
    """

    def __init__(
        self,
        *args: Any,
        accept_by: str | Sequence[str] = (),
        accept_threshold: float = 1.0,
        known_rates: str | None = None,
        candidates_per_prompt: int = 8,
        predict_rates: bool = False,
        **kwargs: Any,
    ) -> None:
        super().__init__(*args, **kwargs)
        if candidates_per_prompt < 1:
            raise ValueError(f"candidates_per_prompt: {candidates_per_prompt} is not valid; give 1 or more")
        self._accept_by, self._accept_threshold = accept_by, accept_threshold
        self._known_rates, self._candidates_per_prompt = known_rates, candidates_per_prompt
        self._predict_rates = predict_rates
        self._estimated: tuple[Dataset, int] | None = None
        """The data set and the group size that the selector's estimates belong to."""
        self._has_chosen = False
        self._warned_of: set[str] = set()
        self._follow_attributes()

    def get_train_dataloader(self) -> Any:
        """As in GRPOTrainer, each `train()` uses the attributes as they are then."""
        self._follow_attributes()
        loader = super().get_train_dataloader()
        if not isinstance(loader, ChoosingLoader):  # a subclass built its own, perhaps after replacing train_dataset
            self._follow_attributes()
            loader = self._choosing(loader)
        return loader

    def _get_dataloader(self, *args: Any, **kwargs: Any) -> Any:
        """GRPOTrainer builds its loader here, so a subclass that wraps that loader gets the chosen rows."""
        loader = super()._get_dataloader(*args, **kwargs)
        return self._choosing(loader) if kwargs.get("is_training") else loader

    def _choosing(self, loader: Any) -> Any:
        """A loader that chooses the rows, if one can take this loader's place. Only `train()` makes choices."""
        if not (self.is_in_train and is_replaceable(loader) and self._finder.has_same_order(loader.dataset)):
            return loader
        num_repeats = self.num_iterations * self.args.steps_per_generation
        num_batches = len(loader) if has_length(loader) else len(loader.dataset) // self._num_groups * num_repeats
        return ChoosingLoader(loader, self._choose, num_batches=num_batches, num_repeats=num_repeats)

    def _choose(self) -> list[int]:
        """This process's share of a new batch."""
        if not self._has_chosen:
            self.accelerator.print(_ABOUT_THE_REWARD)
        self._has_chosen, chosen = True, []
        if self.accelerator.is_main_process:
            chosen = self._selector.choose(self._num_groups, num_candidates=self._num_candidates)
        (chosen,) = broadcast_object_list([chosen])
        by_process = np.repeat(chosen, self.num_generations).reshape(self.accelerator.num_processes, -1)
        rows: list[int] = by_process[self.accelerator.process_index].tolist()  # a group may span two processes
        return rows

    def _follow_attributes(self) -> None:
        """Prepare to choose from `train_dataset`, with new estimates if it has been replaced."""
        self._num_groups = self.args.generation_batch_size // self.num_generations
        self._check_attributes()
        dataset = self.train_dataset
        self._num_candidates = round(self._candidates_per_prompt * self._num_groups)
        if self._estimated is None or self._acceptance.names != self.reward_func_names:
            self._acceptance: RewardThreshold = RewardThreshold(
                self.reward_func_names, self._accept_by, self._accept_threshold
            )
        if self._estimated != (dataset, self.num_generations):  # a Dataset is only equal to itself
            self._finder = RowFinder(dataset)
            self._known_results, self._prompts_checksum = _known_results(dataset, self._known_rates), _checksum(dataset)
            self._selector = Selector(
                self._known_results,
                group_size=self.num_generations,
                seed=self.args.seed,
                tokenise=self._tokenise if self._predict_rates else None,
            )
            self._estimated = dataset, self.num_generations

    def _tokenise(self, rows: list[int]) -> list[list[int]]:
        texts = [_text(row.get("prompt")) for row in self.train_dataset.__getitems__(rows)]
        tokenizer: Any = getattr(self.processing_class, "tokenizer", self.processing_class)  # a processor has one
        token_ids: list[list[int]] = tokenizer(texts, add_special_tokens=False, verbose=False)["input_ids"]
        return token_ids

    def _check_attributes(self) -> None:
        """Refuse a data set that prompts cannot be chosen from, and warn once about settings for their order."""
        dataset = self.train_dataset
        if not isinstance(dataset, Dataset):
            raise ValueError(f"train_dataset: {type(dataset).__name__} is not supported; give a datasets.Dataset")
        if len(dataset) < self._num_groups:
            raise ValueError(
                f"train_dataset: has {len(dataset)} rows, but a batch has {self._num_groups} prompts; add rows, or "
                "lower the batch size"
            )
        has_own_sampler = getattr(self._get_train_sampler, "__func__", None) is not GRPOTrainer._get_train_sampler
        orders = {"shuffle_dataset: False": not self.shuffle_dataset, "_get_train_sampler: its order": has_own_sampler}
        for setting, is_set in orders.items():
            if is_set:
                self._warn_once(f"{setting} has no effect, because GVMTrainer decides the order of the prompts")

    def _warn_once(self, message: str) -> None:
        if message not in self._warned_of:
            self._warned_of.add(message)
            logger.warning(message)

    def _calculate_rewards(self, inputs: list[Row], *args: Any, **kwargs: Any) -> torch.Tensor:
        gathered: torch.Tensor = super()._calculate_rewards(inputs, *args, **kwargs)
        if self.model.training:
            rows = gather_object([self._finder.number_of(row) for row in inputs])
            if self.accelerator.is_main_process:
                self._credit(rows, gathered.detach().float().cpu().numpy())
        return gathered

    def _credit(self, rows: list[int | None], rewards: FloatArray) -> None:
        """Record rewards, shape (samples, functions). `rows` has each sample's row number, or None if it is unknown."""
        self._check_loader()
        if None in rows:
            rows = self._by_position(rows)
        known = [at for at, row in enumerate(rows) if row is not None]
        if not known:
            return
        numbers, rewards = np.array([rows[at] for at in known]), rewards[known]
        weighted = rewards * self.reward_weights.cpu().numpy()
        totals = np.where(np.isnan(rewards).all(axis=1), np.nan, np.nansum(weighted, axis=1))  # as in TRL's `reward`
        deciding = self._acceptance.deciding_rewards(rewards, totals, numbers)
        estimates = self._selector.observe(numbers, deciding, totals, self._acceptance.threshold)
        for name, value in estimates or ():
            self._metrics["train"][name].append(np.nan if value is None else value)

    def _by_position(self, rows: list[int | None]) -> list[int | None]:
        """Take unknown rows for the chosen ones in their places, unless the batch's size or other rows disprove it."""
        self._warn_once(
            "train_dataset: some rows of a batch have none of its prompts, and are not copies of the data loader's "
            "rows; their rewards count for the chosen rows in the same positions, or not at all if the batch has "
            "changed in other ways; to keep a row's identity, copy it, as in {**row, 'prompt': ...}"
        )
        chosen = np.repeat(self._selector.open_choices.unscored[:1], self.num_generations).tolist()
        fits = len(chosen) == len(rows) and all(row in (None, each) for row, each in zip(rows, chosen, strict=True))
        return chosen if fits else rows

    def _check_loader(self) -> None:
        if not self._has_chosen:
            self._warn_once(
                "get_train_dataloader: GVMTrainer cannot choose the prompts of your data loader, so they are trained "
                "on as they come; filter or reorder train_dataset itself, and call super().get_train_dataloader() "
                "during train()"
            )
        elif len(self._selector.open_choices.unscored) > self.args.gradient_accumulation_steps + _BATCHES_AHEAD:
            self._warn_once(
                "get_train_dataloader: batches are read long before they are trained on, or never are, so they are "
                "chosen without the latest rewards; read each batch when it is needed, and do not keep them in a list"
            )

    def _save_checkpoint(self, model: Any, trial: Any) -> None:
        if self.accelerator.is_main_process:  # first, so that every complete checkpoint has the file
            folder = Path(self._get_output_dir(trial=trial), f"{PREFIX_CHECKPOINT_DIR}-{self.state.global_step}")
            folder.mkdir(parents=True, exist_ok=True)
            state = {"prompts": self._prompts_checksum} | self._acceptance.options | self._selector.state()
            (folder / _STATE_FILE).write_text(json.dumps(state))
            self._selector.save_arrays(folder / _PREDICTOR_FOLDER)
        super()._save_checkpoint(model, trial)

    def _load_optimizer_and_scheduler(self, checkpoint: str | None) -> None:
        super()._load_optimizer_and_scheduler(checkpoint)
        if checkpoint is None or not self.accelerator.is_main_process:
            return
        if not (file := Path(checkpoint, _STATE_FILE)).exists():
            logger.warning("%s has no %s, so acceptance rates are estimated from the start", checkpoint, _STATE_FILE)
            return
        state = json.loads(file.read_text())
        if state["prompts"] != self._prompts_checksum:
            raise ValueError(
                f"train_dataset: its prompts or their order differ from those of {checkpoint}; restore them, or delete "
                f"{file} to estimate their acceptance rates from the start"
            )
        accept_by = self._acceptance.options["accept_by"]
        changed = [] if state.get("accept_by", accept_by) == accept_by else ["accept_by"]
        if not np.array_equal(state["known"], self._known_results):
            changed.append("known_rates")
        for name in changed:
            logger.warning(
                "%s: has changed, but the checkpoint's estimates are based on the earlier value; delete %s to estimate "
                "acceptance rates from the start",
                name,
                file,
            )
        self._selector.restore(state)
        self._selector.load_arrays(Path(checkpoint, _PREDICTOR_FOLDER))


def _text(content: Any) -> str:
    """The text of a prompt, which may be a conversation whose messages have parts. Images have none."""
    if isinstance(content, list):
        return "\n".join(map(_text, content))
    if isinstance(content, dict):
        return _text(content.get("content") or content.get("text"))
    return content if isinstance(content, str) else ""


def _known_results(dataset: Dataset, column: str | None) -> FloatArray:
    if column is not None and column not in dataset.column_names:
        choices = ", ".join(dataset.column_names)
        raise ValueError(f"known_rates: {reprlib.repr(column)} is not a column; choose one of {choices}")
    results = np.zeros((len(dataset), 2))
    for index, cell in enumerate(dataset.with_format(None)[column][:] if column else ()):
        try:
            results[index] = as_results(cell, worth=_SAMPLES_OF_A_RATE)
        except ValueError as error:
            raise ValueError(f"known_rates: train_dataset[{index}][{column!r}] {error}") from error
    if column and not results.any():
        raise ValueError(f"known_rates: the column {column!r} has no rate in any row; fill it, or remove known_rates")
    return results


def _checksum(dataset: Dataset) -> str:
    """Estimates belong to row numbers, so they only hold for the same prompts in the same order."""
    digest = hashlib.sha256(str(len(dataset)).encode())
    columns = ["prompt"] if "prompt" in dataset.column_names else dataset.column_names
    for batch in dataset.with_format("arrow").select_columns(columns).iter(1024):
        digest.update(json.dumps(batch.to_pylist(), sort_keys=True, default=repr).encode())
    return digest.hexdigest()
