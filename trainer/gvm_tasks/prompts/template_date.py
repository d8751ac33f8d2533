"""Renders chat templates at a fixed time. Some contain the date, and a prompt must not depend on when it is drawn."""

from datetime import datetime
from typing import Any

from gvm_api.spec import ModelSpec
from gvm_runs.pins import RunPins

_DIRECTIVES = [flag + letter for letter in "aAbBcCdDeFfgGhHIjklmMnpPrRsStTuUVwWxXyYzZ" for flag in ("", "-", "_")]
_MACRO = """\
{% macro strftime_now(format) %}
  {%- for part in format.split("%%") %}
    {{- ("" if loop.first else "%") ~ part.split("%")[0] }}
    {%- for piece in part.split("%")[1:] %}
      {%- set key = piece[:2] if piece[:2] in strftime_directives else piece[:1] %}
      {{- strftime_directives.get(key, "%" ~ key) ~ piece[key | length :] }}
    {%- endfor %}
  {%- endfor %}
{%- endmacro %}
"""
"""Takes the place of transformers' function. Since newer releases only pass plain data to a template, it is Jinja."""


def with_date(pins: RunPins, model: ModelSpec, tokenizer: Any) -> RunPins:
    """The pins with today's date, if the chat template asks for one and the run has not recorded any."""
    if pins.template_date is not None or "strftime_now" not in str(model.chat_template or tokenizer.chat_template):
        return pins
    return pins.model_copy(update={"template_date": datetime.now()})


class TemplateDate:
    """The time that templates get from `strftime_now`. Without a `moment`, it is that of this object's creation."""

    def __init__(self, moment: datetime | None) -> None:
        moment = moment or datetime.now()
        self._directives = {directive: moment.strftime(f"%{directive}") for directive in _DIRECTIVES}

    def render(self, tokenizer: Any, messages: Any, /, chat_template: str | None = None, **variables: Any) -> str:
        """The text of `tokenizer.apply_chat_template`."""
        if "strftime_now" in f"{chat_template}{tokenizer.chat_template}":
            chat_template = _MACRO + tokenizer.get_chat_template(chat_template, variables.get("tools"))
            variables["strftime_directives"] = self._directives
        return str(tokenizer.apply_chat_template(messages, chat_template=chat_template, tokenize=False, **variables))
