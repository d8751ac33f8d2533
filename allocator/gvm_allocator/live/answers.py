"""HTTP responses for browsers: compressed if supported, and 304 if the content is unchanged."""

import gzip

from fastapi import Request, Response

_WORTH_COMPRESSING = 1024
_LEVEL = 5
"""zlib's compression level. Higher ones take twice the time and save next to nothing on JSON."""


def accepts_gzip(request: Request) -> bool:
    """Whether the client accepts gzip."""
    offers = request.headers.get("accept-encoding", "").replace(" ", "").lower().split(",")
    return any(
        offer == "gzip" or (offer.startswith("gzip;") and not offer.endswith(("q=0", "q=0.0"))) for offer in offers
    )


def has_content(request: Request, etag: str) -> bool:
    """Whether the client already has the content with this `etag`, which includes its quotes."""
    cached_tags = request.headers.get("if-none-match", "").replace(" ", "").split(",")
    return any(tag.removeprefix("W/") in (etag, "*") for tag in cached_tags)


def json_answer(request: Request, body: bytes, *, version: str | None = None) -> Response:
    """A JSON response that only this client may cache. `version` identifies the content; None if it always changes."""
    headers = {"Cache-Control": "no-store" if version is None else "private, no-cache", "Vary": "Accept-Encoding"}
    if version is not None:
        headers["ETag"] = f'"{version}"'
        if has_content(request, headers["ETag"]):
            return Response(status_code=304, headers=headers)
    if len(body) >= _WORTH_COMPRESSING and accepts_gzip(request):
        headers["Content-Encoding"] = "gzip"
        body = gzip.compress(body, _LEVEL, mtime=0)
    return Response(body, media_type="application/json", headers=headers)
