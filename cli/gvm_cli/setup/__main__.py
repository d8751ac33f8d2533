"""What the Makefile and the Dockerfile call, since `gvm` is not installed yet: `python -m gvm_cli.setup --help`."""

import argparse
import sys
from pathlib import Path

from gvm_cli.setup import pins
from gvm_cli.setup.system import SetupError, System


def main() -> None:
    """Check the system, then install the lists that the arguments name."""
    parser = argparse.ArgumentParser(description="Install pinned requirements into this Python's environment.")
    parser.add_argument("folder", type=Path, help="the folder with the lists, such as requirements")
    parser.add_argument("lists", nargs="+", help="their names, such as cpu dev")
    parser.add_argument("--torch-index", default=pins.TORCH_INDEX, help="index of torch's CPU wheels; empty for none")
    arguments = parser.parse_args()
    try:
        System.here().check()
        pins.install(arguments.folder, arguments.lists, torch_index=arguments.torch_index)
    except SetupError as error:
        sys.exit(f"setup: {error}")


if __name__ == "__main__":
    main()
