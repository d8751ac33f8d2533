"""The learner's side of the allocation: the allocator's client, and what it is told about prompts and gradients."""
