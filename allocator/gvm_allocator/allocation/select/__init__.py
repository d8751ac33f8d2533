"""Policy gvm_auto: choose the prompts that are worth most, and sample each a few times.

Read `policy` first, which turns estimated acceptance rates into the choice. `rate_model` forecasts these rates from a
prompt's own results, and `predictions` adds what similar prompts say. A job's `posterior` has both for each source.
"""
