"""The values of `allocation.schedule`."""

from gvm_trainer.schedules.base import Schedule
from gvm_trainer.schedules.sequential import Sequential
from gvm_trainer.schedules.two_stage.schedule import TwoStage

SCHEDULES: dict[str, type[Schedule]] = {"sequential": Sequential, "two_stage": TwoStage}
