"""Prints the CustomResourceDefinition: `python -m tools.crd`."""

from gvm_api import yaml_format
from tools.crd.definition import definition

print(yaml_format.dump(definition(), width=200), end="")
