"""Policy gvm_auto: choose the prompts that are worth most, and sample each a few times.

Read `policy` first, which turns estimated acceptance rates into the choice. `rate_model` forecasts these rates from a
prompt's own results, `predictions` adds what similar prompts say, and `rates` keeps both for each source of prompts.
"""
