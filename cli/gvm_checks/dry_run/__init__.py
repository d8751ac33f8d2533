"""Tries a job's templates, rewards and tools on a few of its rows, without servers, weights or training."""
