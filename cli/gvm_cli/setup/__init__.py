"""Installs the pinned requirements, for `gvm setup`, `make setup` and the images alike.

Only `command` imports anything but the standard library, so that the rest runs in an empty environment.
"""
