"""The allocator: decides how many samples each prompt gets, and records results. An HTTP service."""
