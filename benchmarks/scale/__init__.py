"""The learner's rank 0 and the order of sampling, at the size of a large job on GPUs."""
