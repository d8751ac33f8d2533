"""The names and meanings of all metrics, and the registry in which a process keeps them."""
