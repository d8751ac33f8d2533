"""The two changes to what users' code tells the policy: keys are masked, and long results are cut."""

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.environments.chat_format import ChatFormat, Message
from gvm_tasks.environments.events import Events
from gvm_tasks.environments.hosted import max_result_characters
from gvm_tasks.workers.credentials import keys, redacted


class ResultFilter:
    """Masks keys and cuts results. It runs in the learner, which also knows keys that workers might find in a file."""

    def __init__(self, spec: JobSpec, chat: ChatFormat, prompt: Prompt) -> None:
        assert spec.environment is not None
        self._spec, self._chat = spec.environment, chat
        self._secrets = {key: place for key, place in keys(spec).items() if key not in prompt.text}

    def apply(self, message: Message, events: Events) -> Message:
        """The message as the policy reads it and the run records it."""
        if message["role"] == "assistant":
            return message
        is_result = message["role"] == "tool"
        text = message["content"][: max_result_characters(self._spec) if is_result else None]
        # In an agent's instructions, a plain word is not taken for a key.
        leaked = [value for value in self._secrets if value in text and (is_result or not value.isalpha())]
        masked = redacted(text, leaked).encode(errors="replace").decode()
        if leaked:
            names = ", ".join(sorted(self._secrets[value] for value in leaked))
            warning = f"*** replaces a key in what the policy reads, from {names}"
            events.add("result_masked", warning, subject=names)
        elif masked != text:
            events.add("result_masked", "? replaces half a character in a tool's result, which UTF-8 cannot hold")
        whole = message | {"content": masked}
        if (kept := self._chat.shorten(whole)) is not whole:
            events.add(
                "result_cut",
                f"a result of {message.get('name') or 'a tool'} was cut after {self._spec.max_tool_result_tokens} "
                "tokens; raise environment.maxToolResultTokens if the policy needs all of it",
            )
        return kept
