"""Why an agent's request gets no turn."""

from typing import NamedTuple

from starlette.responses import JSONResponse, Response


class Refusal(NamedTuple):
    """A message, with the code and the HTTP status that OpenAI has for it."""

    message: str
    code: str = "invalid_request"
    status: int = 400

    def response(self) -> Response:
        """The reply, in a form that OpenAI's and Anthropic's clients both read."""
        error = {"message": self.message, "type": "invalid_request_error", "param": None, "code": self.code}
        for_anthropic = {"details": {"error_code": self.code}}
        return JSONResponse({"type": "error", "error": error | for_anthropic}, self.status)
