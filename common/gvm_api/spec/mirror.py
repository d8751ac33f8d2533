"""The copy of a run in an object store."""

import re
from typing import Annotated

from pydantic import Field, field_validator

from gvm_api.base import SpecPart
from gvm_api.errors import SpecError

_PLACE = r"[^\s/?#@:]+(/[^\s?#]*)?"
_URL = rf"^((s3|gs|az)://{_PLACE}|file:///[^?#]+)$"
_ENDPOINT = r"^https?://[^\s/?#@]+(/[^\s?#]*)?$"

SECRETS = (
    *(f"AWS_{name}" for name in ("SECRET_ACCESS_KEY", "SESSION_TOKEN", "TOKEN", "CONTAINER_AUTHORIZATION_TOKEN")),
    *(f"GOOGLE_{name}" for name in ("SERVICE_ACCOUNT_KEY", "BEARER_TOKEN")),
    *(f"AZURE_STORAGE_{name}" for name in ("ACCOUNT_KEY", "ACCESS_KEY", "MASTER_KEY", "SAS_KEY", "SAS_TOKEN", "TOKEN")),
    *(f"AZURE_{name}" for name in ("CLIENT_SECRET", "STORAGE_CLIENT_SECRET", "STORAGE_CONNECTION_STRING")),
)
"""Environment variables whose value is a key or a token of an object store."""
_CREDENTIAL_SOURCES = re.compile(
    r"AWS_(ACCESS_KEY_ID|WEB_IDENTITY_TOKEN_FILE|CONTAINER_(CREDENTIALS_\w+_URI|AUTHORIZATION_TOKEN_FILE))"
    r"|GOOGLE_(SERVICE_ACCOUNT(_PATH)?|APPLICATION_CREDENTIALS)"
    r"|AZURE_FEDERATED_TOKEN_FILE"
)


def is_credential(variable: str) -> bool:
    """Whether this environment variable is one of `SECRETS`, belongs to one, or says where to get one."""
    return variable in SECRETS or _CREDENTIAL_SOURCES.fullmatch(variable) is not None


class MirrorSpec(SpecPart):
    """A copy of checkpoints and records in an object store. Credentials come from learner.envFrom, e.g.
    AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the pods' workload identity."""

    url: Annotated[str, Field(max_length=1024, json_schema_extra={"pattern": _URL})]
    """The folder of this one run: s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH, or file:///PATH for a second
    volume."""

    endpoint: Annotated[str, Field(max_length=1024, json_schema_extra={"pattern": _ENDPOINT})] | None = None
    """Address of a store other than the cloud's own, e.g. http://minio.storage:9000. Unset: the cloud's."""

    timeout_seconds: Annotated[float, Field(gt=0, le=86400)] = 120.0
    """Seconds allowed for one request, which carries 8 MiB, or more for files above 70 GiB."""

    # Neither message repeats the value, which may contain a password.
    @field_validator("url")
    @classmethod
    def _is_a_store_folder(cls, url: str) -> str:
        if not re.fullmatch(_URL, url):
            raise SpecError(
                "",
                "is not a folder in a store",
                "write s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or file:///PATH, without credentials, "
                "and put the address of your own server into endpoint",
            )
        return url

    @field_validator("endpoint")
    @classmethod
    def _is_an_address(cls, endpoint: str | None) -> str | None:
        if endpoint is not None and not re.fullmatch(_ENDPOINT, endpoint):
            raise SpecError(
                "", "is not a server's address", "write https://HOST or http://HOST:PORT, without credentials"
            )
        return endpoint
