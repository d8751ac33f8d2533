"""A job beyond its schema: overrides, recorded defaults, allowed changes, and warnings."""
