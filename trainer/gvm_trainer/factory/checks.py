"""What the optional methods check before there is a run."""

from gvm_trainer.extensions.teacher.server import TeacherServer
from gvm_trainer.extensions.teacher.tokens import check_tokens

__all__ = ["TeacherServer", "check_tokens"]
