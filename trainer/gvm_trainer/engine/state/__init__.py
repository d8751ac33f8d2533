"""The engine's part of a checkpoint: weights, optimiser and random states."""
