"""The base class of all models in the contract: frozen, camelCase in JSON, no unknown keys."""

import ast
import inspect
import textwrap
from collections.abc import Callable
from functools import cache
from itertools import pairwise
from typing import Annotated, Any, ClassVar, TypeVar, get_args

from pydantic import BaseModel, ConfigDict, FailFast, Field, GetJsonSchemaHandler, ValidationInfo, model_validator
from pydantic.alias_generators import to_camel
from pydantic.fields import FieldInfo

from gvm_api.rule import Rule

Manifest = dict[str, Any]
"""A Kubernetes object, or a part of one, as JSON."""
Count = Annotated[int, Field(ge=0, le=2**53)]
_Item = TypeVar("_Item")
Items = Annotated[tuple[_Item, ...], FailFast()]
"""A list in a request. Only its first wrong item is described, because an error takes far more memory than its item."""

UNSET: Any = Field(default=None, exclude_if=lambda value: value is None)
"""Default of a field that is not written out while it is unset, so that a reader need not know the field."""


class Contract(BaseModel):
    """A frozen pydantic model whose field docstrings become the schema's descriptions."""

    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        alias_generator=to_camel,
        validate_by_name=True,
        validate_by_alias=True,
        serialize_by_alias=True,
        validate_default=True,
        ser_json_inf_nan="strings",
        val_json_bytes="base64",
    )

    @classmethod
    def __get_pydantic_json_schema__(cls, core_schema: Any, handler: GetJsonSchemaHandler, /) -> dict[str, Any]:
        # Pydantic's use_attribute_docstrings reads the source on import, which delays the start of every process.
        schema = handler(core_schema)
        properties = handler.resolve_ref_schema(schema).get("properties", {})
        for name, text in field_docstrings(cls).items():
            if (key := cls.model_fields[name].alias) in properties:
                properties[key]["description"] = text
        return schema


@cache
def field_docstrings(model: type[BaseModel]) -> dict[str, str]:
    """The docstrings of a model's fields by name, including inherited ones."""
    docstrings = {}
    for base in reversed(model.__mro__):
        if not (issubclass(base, BaseModel) and base.model_fields):
            continue
        try:
            (definition,) = ast.parse(textwrap.dedent(inspect.getsource(base))).body
        except OSError, TypeError:  # a subclass that was defined in a notebook or at a prompt
            continue
        assert isinstance(definition, ast.ClassDef)
        for statements in pairwise(definition.body):
            match statements:
                case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                    docstrings[name] = inspect.cleandoc(text)
    return {name: text for name, text in docstrings.items() if name in model.model_fields}


def section_of(field: FieldInfo) -> type[BaseModel] | None:
    """The model of a field that is a section, an optional section or a list of sections."""
    kinds = (field.annotation, *get_args(field.annotation))
    return next((kind for kind in kinds if isinstance(kind, type) and issubclass(kind, BaseModel)), None)


IS_RECORDED = "is_recorded"
"""Key of the validation context: true for a job that was accepted before, perhaps by a release with fewer rules."""


def rule(check: Callable[[Any], None]) -> Any:
    """Decorator for a method of a SpecPart that raises SpecError. Only for what a `Rule` cannot express."""

    def validate(self: Any, info: ValidationInfo) -> Any:
        if not (info.context or {}).get(IS_RECORDED):
            check(self)
        return self

    return model_validator(mode="after")(validate)


class SpecPart(Contract):
    """A part of the spec. Its numbers must be finite, because JSON and the API server require it."""

    model_config = ConfigDict(allow_inf_nan=False)

    rules: ClassVar[tuple[Rule, ...]] = ()

    @rule
    def _keeps_its_rules(self) -> None:
        for section_rule in self.rules:
            section_rule.check(self)
