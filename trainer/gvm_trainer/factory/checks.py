"""What the optional methods check or forecast before there is a run."""

from gvm_trainer.extensions.teacher.server import TeacherServer
from gvm_trainer.extensions.teacher.tokens import check_tokens
from gvm_trainer.method.predictor.regression import Predictor

__all__ = ["Predictor", "TeacherServer", "check_tokens"]
