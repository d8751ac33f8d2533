"""What is recorded of each prompt, and the estimates that need no fitted model.

`observations` keeps the results in `rows`. From them come `accept_rates` and `gradient_norms`.
"""
