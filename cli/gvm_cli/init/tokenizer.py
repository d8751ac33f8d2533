"""Whether an instruction reaches the model through its tokenizer and its chat template."""

from gvm_api.spec import ModelSpec
from gvm_checks.dry_run.task.sample import Task
from gvm_checks.dry_run.tokenizer import NoTokenizerError, Tokenizer, tokenizer_of
from gvm_cli.init.model import Model


def read_tokenizer(model: Model) -> Tokenizer | None:
    """The model's tokenizer. None if it cannot be loaded here, in which case `gvm validate` says why."""
    try:
        return None if model.problem else tokenizer_of(ModelSpec(path=model.path))
    except NoTokenizerError:
        return None


def can_take_instruction(tokenizer: Tokenizer | None, task: Task | None, instruction: str) -> bool:
    """False for a tiny model whose tokenizer can spell the questions, but not the instruction."""
    if tokenizer is None or task is None:
        return True
    return _can_spell(tokenizer, instruction) or not _can_spell(tokenizer, task.rows[0].text)


def takes_system_prompt(tokenizer: Tokenizer | None, task: Task | None, instruction: str) -> bool:
    """False if rows have system messages of their own, or if the chat template does not pass this one on."""
    if task and any(row.messages[0]["role"] == "system" for row in task.rows):
        return False
    if tokenizer is None or not tokenizer.chat_template:
        return True
    from jinja2 import TemplateError

    messages = [{"role": "system", "content": instruction}, {"role": "user", "content": "1+1"}]
    try:
        return instruction in tokenizer.apply_chat_template(messages, tokenize=False)
    except TemplateError, TypeError, LookupError, ValueError:  # it refuses them
        return False


def _can_spell(tokenizer: Tokenizer, text: str) -> bool:
    spelt = str(tokenizer.decode(tokenizer.encode(text, add_special_tokens=False), skip_special_tokens=True))
    return {character for character in text.lower() if character.isalnum()} <= set(spelt.lower())
