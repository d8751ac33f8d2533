"""Jobs, their state on disk, and authentication."""
