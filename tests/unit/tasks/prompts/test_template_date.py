"""Chat templates get a fixed date, formatted as Python formats it."""

from datetime import datetime

import pytest
from job_cases import ROOT
from transformers import AutoTokenizer

from gvm_tasks.prompts.template_date import TemplateDate

MOMENT, MESSAGES = datetime(2021, 3, 4, 5, 6, 7), [{"role": "user", "content": "1"}]


@pytest.fixture
def tokenizer():
    return AutoTokenizer.from_pretrained(ROOT / "examples/arithmetic/policy")


@pytest.mark.parametrize("form", ["%d %b %Y", "%Y-%m-%d", "on %A, %B %-d.", "%H:%M:%S", "100%% %%d %%%d", ""])
def test_a_template_gets_what_strftime_gives(tokenizer, form):
    template = "{% if strftime_now is defined %}{{ '<' + strftime_now(form) + '>' }}{% endif %}"
    assert TemplateDate(MOMENT).render(tokenizer, MESSAGES, template, form=form) == f"<{MOMENT.strftime(form)}>"


@pytest.mark.parametrize("start", ["\n", "  text", "  {% if true %}\na{% endif %}"])
def test_the_rest_of_the_text_is_unchanged(tokenizer, start):
    tokenizer.chat_template = start + "{% macro today() %}{{ strftime_now('today') }}{% endmacro %}{{ today() }}"
    assert TemplateDate(MOMENT).render(tokenizer, MESSAGES) == tokenizer.apply_chat_template(MESSAGES, tokenize=False)


def test_a_model_with_several_templates_still_chooses_by_the_tools(tokenizer):
    tokenizer.chat_template = {"default": "{{ strftime_now('%Y') }}", "tool_use": "tools in {{ strftime_now('%Y') }}"}
    texts = [TemplateDate(MOMENT).render(tokenizer, MESSAGES, tools=tools) for tools in (None, [{"name": "add"}])]
    assert texts == ["2021", "tools in 2021"]
