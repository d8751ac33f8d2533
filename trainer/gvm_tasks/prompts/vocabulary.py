"""Checks that the model has an embedding for each token of the texts."""

import re
from collections.abc import Iterable

from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError
from gvm_tasks.prompts.prompt_set import PromptSet, by_source


def check_tokens(sets: Iterable[PromptSet], tokenizer: PreTrainedTokenizerBase, *, num_vocab: int) -> None:
    """Check that the model has an embedding for every token of the prompts.

    Raises:
        ValueError: it does not, because tokens were only added to the tokenizer.
    """
    unknown = [token_id for token_id in tokenizer.get_vocab().values() if token_id >= num_vocab]
    if not unknown:
        return
    texts = [str(tokenizer.decode([token_id])).strip(" \ufffd") for token_id in unknown]
    pattern = re.compile("|".join(map(re.escape, texts)), re.IGNORECASE)
    for prompts in (source for prompt_set in sets for source in by_source(prompt_set)):
        seen = set()  # the first prompt with each sequence of roles shows the templates' tokens
        for at, problem in enumerate(map(prompts.problem_at, range(len(prompts)))):
            roles = tuple(message["role"] for message in problem.messages)
            if roles not in seen or any(map(pattern.search, problem.texts)):
                seen.add(roles)
                check_known(max(prompts[at].token_ids), tokenizer, num_vocab=num_vocab, place="prompts")


def check_known(token: int, tokenizer: PreTrainedTokenizerBase, *, num_vocab: int, place: str) -> None:
    """Raise ValueError unless the model has an embedding for this token, which the texts in `place` contain."""
    if token >= num_vocab:
        raise SpecError(
            "spec.model.path",
            f"{place} contain the token {tokenizer.convert_ids_to_tokens(token)!r} with the ID {token}, but the model "
            f"only knows {num_vocab} tokens",
            "call model.resize_token_embeddings(len(tokenizer)) and save it, or use a chat template without this token",
        )
