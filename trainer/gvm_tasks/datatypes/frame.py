"""How the text that some rewards read differs from a response's own."""

from typing import Any, NamedTuple


class Frame(NamedTuple):
    """Accompanies the text of a response. `rewards.response_text` makes both."""

    opened: str = ""
    """The tag of reasoning that the row has opened, as in a prefill. It is not part of the text."""
    stop: str = ""
    """The end of the text, from its stop text on."""
    trl_text: str | None = None
    """The text as TRL decodes it, if that differs. Like the message, it is only kept until the response is judged."""
    trl_message: dict[str, Any] | None = None
    """The message that the tokenizer's response template reads, if it has one."""

    def for_built_in(self, text: str) -> str:
        """The text with the tag that opened its reasoning, and without its stop text."""
        return self.opened + text.removesuffix(self.stop)


NO_FRAME = Frame()
