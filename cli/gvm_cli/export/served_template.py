r"""Makes an exported chat template ignore the white space that vLLM's parsers leave in a turn.

For "<think>Hm.</think>\n\nSo.\n<tool_call>…", an agent gets the reply "So." in training, and "\n\nSo.\n" from vLLM.
It sends that back with its next request, and the template adds its own line breaks again. So the exported template
begins by removing vLLM's, and the model reads the tokens that it was trained on.
"""

from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from gvm_tasks.environments.turn_format import TurnFormat

_OPENING = """\
{#- Removes the white space that vLLM's parsers leave in the model's turns. #}
{%- set trimmed = namespace(messages=[]) %}
{%- for message in messages %}
  {%- if message.role == "assistant" %}
"""
_BEFORE_CALLS = """\
    {%- if message.tool_calls and message.content is string %}
      {%- set message = dict(message, content=message.content.removesuffix("\\n")) %}
    {%- endif %}
"""
_AROUND_REASONING = """\
    {%- if message.content is string %}
      {%- set message = dict(message, content=message.content.lstrip()) %}
    {%- endif %}
    {%- if message.reasoning_content is string %}
      {%- set thoughts = message.reasoning_content.strip() %}
      {%- set message = dict(message, reasoning_content=thoughts, reasoning=thoughts) %}
    {%- endif %}
"""
_CLOSING = """\
  {%- endif %}
  {%- set trimmed.messages = trimmed.messages + [message] %}
{%- endfor %}
{%- set messages = trimmed.messages %}
"""


def adapt_template(folder: Path, turn_format: TurnFormat) -> None:
    """Change the chat template in `folder`, if the model's parsers leave white space that it would render."""
    file = folder / "chat_template.jinja"
    steps = [
        *([_BEFORE_CALLS] if turn_format.tool_call_parser == "hermes" else []),
        *([_AROUND_REASONING] if turn_format.reasoning_parser else []),
    ]
    if not (steps and file.exists()):
        return
    template = file.read_text(encoding="utf-8")
    if not template.startswith(_OPENING):  # a run may start from an exported model
        file.write_text("".join([_OPENING, *steps, _CLOSING, template]), encoding="utf-8")
