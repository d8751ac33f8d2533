"""From judged samples to a gradient, and the variance of that gradient."""
