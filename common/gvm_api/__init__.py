"""The contract between all processes: the GVMTrainingJob, its status, names and wire formats.

Imports only pydantic.
"""
