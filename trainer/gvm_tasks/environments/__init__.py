"""What happens between a prompt and its judged rollout: one environment per file, behind the interface in `base`."""
