"""`python -m gvm_cli`: the `gvm` command, where its script is not on the PATH."""

from gvm_cli.main import app

app()
