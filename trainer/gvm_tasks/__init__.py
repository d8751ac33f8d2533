"""What a model trains on and how it is judged: data, rewards, environments, and the workers that run users' code."""
