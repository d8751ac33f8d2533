"""What earlier releases stored, in today's format. Pure functions, applied on reading: nothing is rewritten in place.

The rest of the code knows one format. What needs numpy or torch is in `gvm_trainer.checkpoints.migrations`.
"""
