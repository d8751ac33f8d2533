"""What a server keeps through a sleep that drops its weights. vLLM only sleeps on GPUs, so zeros stand for that."""

import weakref
from types import SimpleNamespace

import torch
from vllm.v1.attention.backends.cpu_attn import CPUAttentionBackendImpl
from vllm.v1.worker.worker_base import WorkerWrapperBase

from gvm_vllm.sleeping import keep_constants

SLOPES = [0.5, 0.25]


class Worker:
    model_config = SimpleNamespace(enable_sleep_mode=True)

    def load_model(self):
        self.layer = torch.nn.Linear(2, 2).requires_grad_(requires_grad=False)
        self.layer.impl = object.__new__(CPUAttentionBackendImpl)
        self.layer.impl.alibi_slopes = torch.tensor(SLOPES)
        self.layer.tables = {"scales": [torch.tensor(3.0).expand(4)]}
        self.layer.view = self.layer.weight[0]
        self.layer.kv_cache = torch.tensor([])

    def get_model(self):
        return torch.nn.Sequential(self.layer)

    def sleep(self, level):
        layer = self.layer
        for tensor in (layer.weight, layer.impl.alibi_slopes, layer.tables["scales"][0], layer.kv_cache):
            tensor.untyped_storage().fill_(0)

    def wake_up(self, tags):
        """The memory is back, without its content."""


def started_server():
    class Wrapper(WorkerWrapperBase):
        """Leaves vLLM's class as it is for other tests."""

    keep_constants(Wrapper)
    wrapper = Wrapper()
    wrapper.worker = Worker()
    wrapper.load_model()
    wrapper.worker.layer.kv_cache = torch.ones(8)
    return wrapper, wrapper.worker.layer


def test_constants_come_back_with_the_weights_but_parameters_and_cache_are_not_copied():
    server, layer = started_server()
    server.sleep(level=2)
    server.sleep(level=2)
    server.wake_up(tags=["kv_cache"])
    assert not layer.impl.alibi_slopes.any()

    server.wake_up(tags=None)
    assert layer.impl.alibi_slopes.tolist() == SLOPES
    assert layer.tables["scales"][0].tolist() == [3.0] * 4
    assert not layer.weight.any()
    assert not layer.kv_cache.any()


def test_a_constant_that_vllm_replaces_is_freed():
    _server, layer = started_server()
    memory = weakref.ref(layer.impl.alibi_slopes.untyped_storage())
    layer.impl.alibi_slopes = torch.ones(2)
    assert memory() is None
