"""Generators of the files that `make generate` writes. They are not part of the installed package."""
