"""Training studies: one runner and one record format for all of them. `tasks` defines the studies."""
