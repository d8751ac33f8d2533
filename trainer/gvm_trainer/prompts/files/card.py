"""The settings at the start of a data set's README.md: its configurations, and the names of its class labels."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

import yaml
from pydantic import BaseModel, BeforeValidator

from gvm_api import yaml_format
from gvm_api.errors import SpecError

_MAY_BE_ONE = BeforeValidator(lambda value: value if isinstance(value, list) else [value] if value else [])
_MAX_VALUES = 500_000
"""Cards describe every column of up to hundreds of configurations."""


class _DataFiles(BaseModel):
    split: str
    path: Annotated[list[str], _MAY_BE_ONE]


class Config(BaseModel):
    """A configuration: a part of the folder with splits of its own."""

    config_name: str = "default"
    default: bool = False
    data_dir: str = ""
    data_files: Annotated[list[str] | list[_DataFiles], _MAY_BE_ONE] = []

    @property
    def patterns(self) -> Mapping[str, list[str]]:
        """Glob patterns below `data_dir` by split. Empty if the files' names decide."""
        unnamed = [files for files in self.data_files if isinstance(files, str)]
        named = {files.split: files.path for files in self.data_files if not isinstance(files, str)}
        return {"train": unnamed} if unnamed else named


class _ClassLabel(BaseModel):
    names: dict[int, str] | list[str] = []


class _Type(BaseModel):
    class_label: _ClassLabel = _ClassLabel()


class _Feature(BaseModel):
    name: str
    dtype: _Type | str = ""


class _Info(BaseModel):
    config_name: str = "default"
    features: Annotated[list[_Feature], _MAY_BE_ONE] = []


class Card(BaseModel):
    """What a README.md declares."""

    configs: Annotated[list[Config], _MAY_BE_ONE] = []
    dataset_info: Annotated[list[_Info], _MAY_BE_ONE] = []

    def config(self, name: str | None) -> Config:
        """The configuration with this name, or the default one. Raises ValueError if there is none."""
        configs = self.configs or [Config()]
        for config in configs:
            if config.config_name == (name or "default") or (name is None and (config.default or len(configs) == 1)):
                return config
        raise SpecError(
            "", f"its configurations are {[config.config_name for config in configs]}", "set config to one of them"
        )

    def labels(self, config: str | None) -> Mapping[str, list[str]]:
        """The names of class labels by column."""
        name = config or next((declared.config_name for declared in self.configs if declared.default), "default")
        infos = [info for info in self.dataset_info if len(self.dataset_info) == 1 or info.config_name == name]
        return {
            feature.name: [names[key] for key in sorted(names)] if isinstance(names, dict) else names
            for info in infos
            for feature in info.features
            if isinstance(feature.dtype, _Type) and (names := feature.dtype.class_label.names)
        }


def read_card(folder: Path) -> Card:
    """The card of a folder, which is empty if there is none. Raises ValueError if it is malformed."""
    file = folder / "README.md"
    text = file.read_text(encoding="utf-8-sig", errors="replace") if file.is_file() else ""
    front_matter = re.match(r"\s*---[ \t]*(\n.*?\n)---", text, re.DOTALL)
    if front_matter is None or not re.search(r"^(configs|dataset_info):", front_matter[1], re.MULTILINE):
        return Card()
    try:
        # The first call only enforces the limits. Cards are not JSON: `0: no` names a class, and both are text.
        yaml_format.load_all(re.sub(r"(?m)^(\s*)(\d+):", r"\1'\2':", front_matter[1]), max_values=_MAX_VALUES)
        settings: Any = yaml.load(front_matter[1], Loader=yaml.BaseLoader)
        return Card.model_validate(settings)
    except (ValueError, yaml.YAMLError) as error:
        raise ValueError(f"the settings at the start of its README.md are malformed: {error}") from error
