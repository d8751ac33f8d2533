"""Loads a tokenizer that encodes and decodes as its tokenizer.json says, for the learner, the servers and exports.

transformers 5 takes only the vocabulary from that file, and the rules from the class that the model names. With
LlamaTokenizerFast, DeepSeek's models would read all words as one, and GPT2Tokenizer drops SmolLM2's rule for digits.
"""

import json
import logging
from pathlib import Path
from typing import Any

logger = logging.getLogger(__name__)

_ONLY_FOR_AUTO = ("config", "mistral_format")
_MATCHING = ("single_word", "lstrip", "rstrip", "normalized")
"""The settings that decide where an added token is found in a text."""
_MODEL_SETTINGS = (
    "byte_fallback", "continuing_subword_prefix", "dropout", "end_of_word_suffix", "fuse_unk", "ignore_merges",
    "unk_token",
)  # fmt: skip


def read_tokenizer(folder: str | Path, *, auto: Any, generic: Any, **options: Any) -> Any:
    """The tokenizer in a folder. It keeps its class if that has the file's rules, because processors may ask for it.

    Args:
        folder: a model's or an adapter's.
        auto: transformers' AutoTokenizer, which this package must not import.
        generic: its PreTrainedTokenizerFast.
        options: for `from_pretrained`.
    """
    file = Path(folder, "tokenizer.json")
    if not file.is_file():
        return auto.from_pretrained(folder, **options)
    try:
        named = auto.from_pretrained(folder, **options)
    except Exception as error:  # noqa: BLE001 - `tokenizers` raises a bare Exception for another kind of vocabulary
        logger.info("the tokenizer class of %s cannot be used (%s), so only its file is read", folder, error)
        named = None
    has_rules = hasattr(named, "backend_tokenizer")
    if named is not None and not has_rules and not type(named).__module__.startswith("transformers."):
        return named  # the model's own code
    plain = named
    if type(named) is not generic:
        plain = generic.from_pretrained(folder, **{k: v for k, v in options.items() if k not in _ONLY_FOR_AUTO})
    _restore_added_tokens(plain.backend_tokenizer, file)
    if has_rules and _rules(named) == _rules(plain):
        return named
    for role in plain.SPECIAL_TOKENS_ATTRIBUTES:  # some models, such as GPT-2, leave these to their class
        token = getattr(named, role, None)
        if token and getattr(plain, role) is None and plain.backend_tokenizer.token_to_id(token) is not None:
            setattr(plain, role, token)
    return plain


def _restore_added_tokens(backend: Any, file: Path) -> None:
    """tokenizer_config.json may add tokens, but not change how the file's are matched."""
    loaded = {token.content: token for token in backend.get_added_tokens_decoder().values()}
    for entry in json.loads(file.read_bytes()).get("added_tokens", ()):
        token, settings = loaded.get(entry["content"]), {name: entry[name] for name in _MATCHING}
        if token is not None and settings != {name: getattr(token, name) for name in _MATCHING}:
            backend.add_tokens([type(token)(token.content, special=token.special, **settings)])


def _rules(tokenizer: Any) -> list[object]:
    """All that decides IDs and texts, apart from the vocabulary and its merges."""
    backend = tokenizer.backend_tokenizer
    steps: list[dict[str, Any]] = [
        {} if step is None else json.loads(step.__getstate__(), object_hook=_without_offsets)
        for step in (backend.normalizer, backend.pre_tokenizer, backend.decoder)
    ]
    normalizer, pre_tokenizer, decoder = steps
    model, kind = backend.model, type(backend.model).__name__
    return [
        normalizer,
        pre_tokenizer,
        "ByteLevel" if decoder.get("type") == "ByteLevel" else decoder,  # which ignores its settings
        [getattr(model, name) or None for name in _MODEL_SETTINGS] if kind == "BPE" else model.__getstate__(),
        backend.get_vocab_size(with_added_tokens=False),
        {number: repr(token) for number, token in backend.get_added_tokens_decoder().items()},
        backend.encode("").ids,  # what it puts around a text
    ]


def _without_offsets(settings: dict[str, object]) -> dict[str, object]:
    return {name: value for name, value in settings.items() if name != "trim_offsets"}
