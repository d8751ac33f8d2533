"""The plugin does not start on a vLLM that has renamed something it replaces."""

import sys
from types import ModuleType, SimpleNamespace

import pytest

from gvm_vllm.plugin import replace


def test_a_name_that_is_gone_is_reported_with_the_version(monkeypatch):
    monkeypatch.setitem(sys.modules, "vllm", SimpleNamespace(__version__="0.99"))
    module = ModuleType("vllm.ops")
    module._kept = True
    replace(module, "_kept", False)
    assert module._kept is False
    with pytest.raises(RuntimeError, match=r"vLLM 0\.99 has no vllm\.ops\._renamed"):
        replace(module, "_renamed", False)
