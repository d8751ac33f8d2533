"""Bearer tokens: one for all jobs, or one for each."""

import secrets
from collections.abc import Iterable, Mapping

from fastapi import HTTPException, Request

from gvm_allocator.service.challenges import Challenges
from gvm_api.tokens import read_token

Tokens = str | Mapping[str, str]


class Bearer:
    """Accepts requests that carry the job's token. To read (GET), a read token or a proof of any is enough.

    Raises:
        ValueError: a token is empty.
    """

    def __init__(self, tokens: Tokens, challenges: Challenges, page_token: str | None = None) -> None:
        if not tokens or not (isinstance(tokens, str) or all(tokens.values())):
            raise ValueError("the bearer token is empty; set GVM_ALLOCATOR_TOKEN to a random string")
        self._tokens, self._challenges = tokens, challenges
        self._page_tokens = [page_token] if page_token else []

    def __call__(self, job: str, request: Request) -> None:
        """Check one job's request.

        Raises:
            HTTPException: 401, the token is not the job's.
        """
        if not self._opens(job, request):
            raise _refusal(f"the bearer token is not job {job!r}'s; send Authorization: Bearer $GVM_ALLOCATOR_TOKEN")

    def accessible_jobs(self, jobs: Iterable[str], request: Request) -> list[str]:
        """The jobs that the request's token gives access to.

        Raises:
            HTTPException: 401, the token does not belong to any job.
        """
        names = ["*"] if isinstance(self._tokens, str) else list(self._tokens)
        if not any(self._opens(name, request) for name in names):
            raise _refusal("the bearer token belongs to no job; send Authorization: Bearer $GVM_ALLOCATOR_TOKEN")
        return [job for job in jobs if self._opens(job, request)]

    def _opens(self, job: str, request: Request) -> bool:
        expected = self._tokens if isinstance(self._tokens, str) else self._tokens.get(job, "")
        scheme, _, presented = request.headers.get("authorization", "").partition(" ")
        accepted = [expected]
        if request.method == "GET":
            accepted += [read_token(expected), *self._page_tokens]
            accepted += [proof for token in accepted for proof in self._challenges.proofs(token)]
        is_right = any(secrets.compare_digest(presented.encode(), token.encode()) for token in accepted)
        return scheme.lower() == "bearer" and bool(expected) and is_right


def _refusal(detail: str) -> HTTPException:
    return HTTPException(401, detail, {"WWW-Authenticate": "Bearer"})
