"""Makes a grammar of a row's constraint, and finds out which tokens it allowed.

The grammar is what vLLM's own chat endpoint would build for the request. The engine applies it, and reports
log-probabilities that are renormalised over the allowed tokens, but not those tokens. So the finished row is read once
more with the same grammar, which costs no model.

A grammar reaches the engine only after it has compiled here, with xgrammar. vLLM would try other backends for a schema
that xgrammar lacks, and the engine keeps the backend of its first request for all later ones.
"""

import asyncio
import json
import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Any

import numpy as np
from pydantic import TypeAdapter, ValidationError
from vllm.entrypoints.openai.chat_completion.protocol import ChatCompletionRequest
from vllm.parser.abstract_parser import structured_outputs_to_format
from vllm.parser.parser_manager import ParserManager
from vllm.sampling_params import SamplingParams, StructuredOutputsParams
from vllm.v1.structured_output.backend_xgrammar import XgrammarBackend, validate_xgrammar_grammar
from vllm.v1.structured_output.request import get_structured_output_key
from xgrammar import allocate_token_bitmask
from xgrammar import structural_tag as tags

from gvm_tasks.datatypes.constraint import ANY, FORCED, AllowedTokens, Constraint, ConstraintError, compress_set

if TYPE_CHECKING:
    from vllm.engine.protocol import EngineClient

COMPILE_SECONDS = 60.0
"""A grammar that takes longer to compile is refused."""

NO_TOKEN_FITS = (
    "tool_choice or response_format: the turn came to a point where none of the model's tokens fits the schema; "
    "use one that the model can write"
)

_KEPT_GRAMMARS = 1024
_COMPILED_AT_ONCE = 4
_THREADS = 32
"""More than compile at once, because some may be past their deadline."""
_SOURCE_LINE = re.compile(r"\[[\d:]+\] \S+:\d+: ")
"""How xgrammar's messages begin."""
_CALL_START = "<tool_call>"
_ENDS_REASONING_BY_CALL = ("hermes", "qwen3_coder", "glm45")
"""The formats whose calls begin with `_CALL_START`. For vLLM's reasoning parsers, that also ends the reasoning."""

_compress_set = lru_cache(maxsize=1024)(compress_set)


@dataclass(frozen=True, slots=True)
class Grammar:
    """A constraint that has compiled."""

    options: dict[str, Any]
    """The arguments of its `StructuredOutputsParams`."""

    def params(self) -> StructuredOutputsParams:
        """For one request, because vLLM writes into it."""
        return StructuredOutputsParams(**self.options)


class Grammars:
    """The grammars of one server. They compile in threads of their own, so other rows do not wait for them."""

    def __init__(self, engine: EngineClient) -> None:
        self._engine = engine
        self._compiling = ThreadPoolExecutor(_THREADS, thread_name_prefix="gvm-grammar")
        self._places = asyncio.Semaphore(_COMPILED_AT_ONCE)
        self._reading = ThreadPoolExecutor(1, thread_name_prefix="gvm-allowed")
        self._task_of = lru_cache(maxsize=_KEPT_GRAMMARS)(
            lambda constraint: asyncio.create_task(self._begin(constraint))
        )

    async def of(self, constraint: Constraint) -> Grammar | None:
        """The grammar of a constraint. None if vLLM would sample freely.

        Raises:
            ConstraintError: it is invalid, or not supported.
        """
        compiling = await asyncio.shield(self._task_of(constraint))  # other rows wait for the same task
        made = compiling.result() if compiling.done() else f"it does not compile within {COMPILE_SECONDS:g} s"
        if isinstance(made, str):
            raise ConstraintError(
                f"{_fields(constraint)}: vLLM cannot make a grammar of it ({made}); correct or simplify the schema"
            )
        return made

    async def allowed(self, grammar: Grammar, params: SamplingParams, token_ids: Sequence[int]) -> AllowedTokens:
        """What the grammar allowed at each of the tokens that were drawn with these parameters.

        Raises:
            ConstraintError: it did not allow one of them, which happens if it has allowed none.
        """
        stops = SamplingParams(stop_token_ids=list(params.stop_token_ids or ()))
        stops.update_from_generation_config(
            self._engine.input_processor.generation_config_fields, self._engine.renderer.get_eos_token_id()
        )
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._reading, self._read, grammar, stops.all_stop_token_ids, token_ids)

    @cached_property
    def _backend(self) -> XgrammarBackend:
        config = self._engine.vllm_config
        return XgrammarBackend(config, self._engine.renderer.get_tokenizer(), config.model_config.get_vocab_size())

    async def _begin(self, constraint: Constraint) -> asyncio.Future[Grammar | str | None]:
        """Compile until the deadline. A thread cannot be stopped, so it goes on, and later requests get its result."""
        async with self._places:
            made = asyncio.get_running_loop().run_in_executor(self._compiling, self._make, constraint)
            await asyncio.wait([made], timeout=COMPILE_SECONDS)
        return made

    def _make(self, constraint: Constraint) -> Grammar | str | None:
        """Like `of`, with the cause in place of the error. An error that is kept would keep all its tracebacks."""
        try:
            return self._compile(constraint)
        except ValidationError as error:
            first = error.errors()[0]
            return f"{'.'.join(map(str, first['loc'][:5]))}: {first['msg']}"
        except Exception as error:  # noqa: BLE001  # vLLM and xgrammar raise many kinds for a bad schema
            cause = _SOURCE_LINE.sub("", str(error.__cause__ or error))
            return " ".join(cause.split())[:500]

    def _compile(self, constraint: Constraint) -> Grammar | None:
        backend = self._engine.vllm_config.structured_outputs_config.backend
        if backend not in ("auto", "xgrammar"):
            raise ValueError(f"training needs the backend xgrammar, but spec.rollout.engineArgs choose {backend}")
        grammar = grammar_of(constraint, self._engine.renderer.get_tokenizer())
        if grammar is not None:
            self._backend.compile_grammar(*get_structured_output_key(grammar.params()))
        return grammar

    def _read(self, grammar: Grammar, stop_token_ids: set[int], token_ids: Sequence[int]) -> AllowedTokens:
        matcher = self._backend.compile_grammar(*get_structured_output_key(grammar.params()), stop_token_ids).matcher
        bitmask = allocate_token_bitmask(1, self._backend.vocab_size)
        in_vocabulary = np.packbits(np.arange(32 * bitmask.shape[1]) < self._backend.vocab_size, bitorder="little")
        words = in_vocabulary.view(np.uint32)
        numbers: dict[bytes, int] = {}
        indices = np.empty(len(token_ids), np.int32)
        for position, token_id in enumerate(token_ids):
            matcher.fill_next_token_bitmask(bitmask)
            bits = bitmask.numpy()[0].view(np.uint32) & words
            if not matcher.accept_token(token_id):
                raise ConstraintError(NO_TOKEN_FITS)
            num_allowed = int(np.bitwise_count(bits).sum())
            if num_allowed == 1:
                indices[position] = FORCED
            elif num_allowed == self._backend.vocab_size:
                indices[position] = ANY
            else:
                indices[position] = numbers.setdefault(_compress_set(bits.tobytes()), len(numbers))
        return AllowedTokens(tuple(numbers), indices)


def grammar_of(constraint: Constraint, tokenizer: Any) -> Grammar | None:
    """See `Grammars.of`. It raises whatever vLLM does, and does not compile the grammar."""
    reply = _reply(constraint, tokenizer)
    if reply is None:
        return None
    validate_xgrammar_grammar(SamplingParams(structured_outputs=reply))
    if constraint.reasoning_end is None:
        return Grammar({"json": reply.json, "json_object": reply.json_object, "structural_tag": reply.structural_tag})
    whole = _after_reasoning(structured_outputs_to_format(reply), constraint, constraint.reasoning_end)
    return Grammar({"structural_tag": _tag(whole)})


def _reply(constraint: Constraint, tokenizer: Any) -> StructuredOutputsParams | None:
    """What must follow the reasoning."""
    if constraint.calls is not None:
        return StructuredOutputsParams(structural_tag=_tag(_own_calls(constraint.calls, tokenizer)))
    request = ChatCompletionRequest(messages=[], **json.loads(constraint.request))
    if constraint.tool_parser is not None:
        parser = ParserManager.get_parser(tool_parser_name=constraint.tool_parser, enable_auto_tools=True)
        if parser.tool_parser_cls.structural_tag_model is None:
            raise ValueError(f"it has none for the calls of the parser {constraint.tool_parser}")
        request = parser(tokenizer, request.tools).adjust_request(request)
    return request.extract_structured_outputs()


def _own_calls(calls: str, tokenizer: Any) -> tags.Format:
    """`Constraint.calls`, in which the tokenizer's added tokens cannot be spelled out.

    The model never reads them in pieces, and a small vocabulary may have the first piece but not the others.
    """
    added = tokenizer.get_added_vocab()
    longest_first = sorted(added, key=len, reverse=True)
    pattern = re.compile(f"({'|'.join(map(re.escape, longest_first)) or '(?!)'})")

    def with_tokens(node: dict[str, Any]) -> dict[str, Any]:
        if node.get("type") != "const_string" or not node["value"]:
            return node
        pieces = filter(None, pattern.split(node["value"]))
        elements = [{"type": "token", "token": added[p]} if p in added else node | {"value": p} for p in pieces]
        return {"type": "sequence", "elements": elements}

    return TypeAdapter(tags.Format).validate_python(json.loads(calls, object_hook=with_tokens))


def _after_reasoning(reply: tags.Format, constraint: Constraint, end: str) -> tags.Format:
    """Free text, and the reply once the reasoning has ended. The turn may also end before that.

    When it serves a model, vLLM has a reasoning parser for this, which is one setting for the whole server.
    """
    ends = [end]
    endings: list[tags.Format] = [tags.SequenceFormat(elements=[tags.ConstStringFormat(value=end), reply])]
    is_call = json.loads(constraint.request).get("tool_choice", "auto") != "auto"
    if is_call and constraint.tool_parser in _ENDS_REASONING_BY_CALL:
        ends.append(_CALL_START)
        endings.append(reply)
    ending = tags.OptionalFormat(content=tags.OrFormat(elements=endings))
    return tags.SequenceFormat(elements=[tags.AnyTextFormat(excludes=ends), ending])


def _tag(whole: tags.Format) -> str:
    text: str = tags.StructuralTag(format=whole).model_dump_json()
    return text


def _fields(constraint: Constraint) -> str:
    """The fields of the request that the grammar comes from."""
    fields = ["tools"] if constraint.tool_parser or constraint.calls else []
    if json.loads(constraint.request).get("response_format"):
        fields.append("response_format")
    return " or ".join(fields)
