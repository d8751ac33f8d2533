"""A job beyond its schema: overrides, earlier releases' spellings and defaults, allowed changes, and warnings."""
