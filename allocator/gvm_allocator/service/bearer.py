"""The check of the bearer token, without which a client can neither read nor change a job."""

import secrets

from fastapi import HTTPException, Request

from gvm_allocator.service.challenges import Challenges
from gvm_api.tokens import read_token


class Bearer:
    """Accepts requests that carry the job's token. To read (GET), a read token or a proof of any is enough.

    Raises:
        ValueError: the token is empty.
    """

    def __init__(self, token: str, challenges: Challenges, page_token: str | None = None) -> None:
        if not token:
            raise ValueError("the bearer token is empty; set GVM_ALLOCATOR_TOKEN to a random string")
        self._token, self._challenges = token, challenges
        self._read_tokens = [read_token(token), *([page_token] if page_token else [])]

    def __call__(self, request: Request) -> None:
        """Raise HTTPException 401 unless the request is accepted."""
        scheme, _, presented = request.headers.get("authorization", "").partition(" ")
        accepted = [self._token]
        if request.method == "GET":
            accepted += self._read_tokens
            accepted += [proof for token in accepted for proof in self._challenges.proofs(token)]
        is_right = any(secrets.compare_digest(presented.encode(), token.encode()) for token in accepted)
        if scheme.lower() != "bearer" or not is_right:
            job = request.path_params.get("job")
            fault = "belongs to no job" if job is None else f"is not job {job!r}'s"
            detail = f"the bearer token {fault}; send Authorization: Bearer $GVM_ALLOCATOR_TOKEN"
            raise HTTPException(401, detail, {"WWW-Authenticate": "Bearer"})
