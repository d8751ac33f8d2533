"""Replaces private names of vLLM. A plain assignment would succeed, and do nothing, after vLLM has renamed one."""

from types import ModuleType


def replace(module: ModuleType, name: str, value: object) -> None:
    """Set an attribute that exists.

    Raises:
        RuntimeError: this release of vLLM does not have it.
    """
    if not hasattr(module, name):
        from vllm import __version__

        raise RuntimeError(
            f"vLLM {__version__} has no {module.__name__}.{name}, which GVM must replace to sample correctly; "
            "install the tested version with gvm setup"
        )
    setattr(module, name, value)
