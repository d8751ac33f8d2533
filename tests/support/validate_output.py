"""What `gvm validate` prints."""

import re


def without_defaults(output: str) -> str:
    """Without the lines that show the job's derived defaults."""
    return re.sub(r"^defaults of \w+: .*\n", "", output, flags=re.MULTILINE)
