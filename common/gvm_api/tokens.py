"""A job's second token, which reads but changes nothing."""

import hashlib
import hmac


def read_token(token: str) -> str:
    """The token for the live page: HMAC-SHA256 under the job's own token, in hexadecimal.

    It is derived, so the holder of the job's token can hand it out without a second secret, and the job's token cannot
    be recovered from it.
    """
    return hmac.new(token.encode(), b"read", hashlib.sha256).hexdigest()
