"""What a run decides for itself with `allocation.cost: total`. `tuner` decides, by the pure rules next to it."""
