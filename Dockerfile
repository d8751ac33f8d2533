# The operator's image and those of a job's three roles; docs/container-images.md says how to build them.
# In each: pinned requirements first, the code last, so that a change of the code makes a small layer.
ARG BASE_IMAGE=python:3.14-slim
# A base that brings torch or vLLM: set the REQUIREMENTS of what it brings to nothing.
ARG TRAINER_BASE=${BASE_IMAGE}
ARG ROLLOUT_BASE=${BASE_IMAGE}
# With nvcc and a C++ compiler: Triton and FlashInfer compile kernels when they are first used.
ARG CUDA_BASE=nvidia/cuda:13.0.2-devel-ubuntu24.04
# Ubuntu 24.04 has no Python 3.14, so it is taken from this image, whose C library must not be newer.
ARG CUDA_PYTHON=python:3.14-slim-bookworm
ARG TORCH_REQUIREMENTS=requirements/torch.txt
ARG TRAINER_REQUIREMENTS=requirements/trainer.txt
ARG ROLLOUT_REQUIREMENTS=requirements/rollout.txt
# requirements/cuda-newest.txt has the newest vLLM and transformers, and so knows newer models.
ARG CUDA_REQUIREMENTS=requirements/cuda.txt
ARG VERSION=0.15.0


FROM ${BASE_IMAGE} AS wheel
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore PIP_BREAK_SYSTEM_PACKAGES=1
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
COPY requirements/build.txt /source/requirements/
RUN python3 -m pip install --no-deps -r /source/requirements/build.txt
COPY pyproject.toml README.md LICENSE /source/
COPY cli /source/cli
COPY operator /source/operator
COPY trainer /source/trainer
COPY allocator /source/allocator
COPY common /source/common
RUN python3 -m pip wheel --no-deps --no-build-isolation --wheel-dir /wheel /source


# HOME: the root file system may be read-only; caches (Hugging Face, Triton, torch, vLLM, matplotlib) are made under it.
# LOGNAME: torch names its caches after the user, and fails for one who is not in /etc/passwd.
# PYTHONDONTWRITEBYTECODE: pip compiles what it installs, and the rest could not be written.
FROM ${BASE_IMAGE} AS python
USER root
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore PIP_BREAK_SYSTEM_PACKAGES=1 \
    PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 HOME=/tmp LOGNAME=gvm
RUN set -e; getent group 1000 || groupadd --gid 1000 gvm; \
    getent passwd 1000 || useradd --uid 1000 --gid 1000 --home-dir /tmp --no-create-home --shell /usr/sbin/nologin gvm
WORKDIR /opt/gvm


FROM python AS operator
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
COPY requirements/operator.txt requirements/
# The Kubernetes client comes twice, and the asynchronous one has no use here.
RUN python3 -m pip install --no-deps -r requirements/operator.txt && \
    rm -r "$(python3 -c 'import kubernetes; print(kubernetes.__path__[0])')/aio"
COPY --from=wheel /wheel wheel
RUN python3 -m pip install --no-deps --no-index wheel/*.whl
ARG VERSION
LABEL org.opencontainers.image.title="gvm-operator" \
      org.opencontainers.image.description="Kubernetes operator for GVMTrainingJob" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
USER 1000:1000
ENTRYPOINT ["python", "-m", "gvm_operator"]


FROM python AS allocator
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
COPY requirements/allocator.txt requirements/
# Of plotly, the live page takes plotly.js alone.
RUN python3 -m pip install --no-deps -r requirements/allocator.txt && \
    find "$(python3 -c 'import plotly; print(plotly.__path__[0])')" -type f ! -name plotly.min.js ! -path '*/plotly/__init__.py' -delete
COPY --from=wheel /wheel wheel
RUN python3 -m pip install --no-deps --no-index wheel/*.whl
ARG VERSION
LABEL org.opencontainers.image.title="gvm-allocator" \
      org.opencontainers.image.description="Shares a sampling budget among the prompts of a GVMTrainingJob" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
USER 1000:1000
ENTRYPOINT ["python", "-m", "gvm_allocator"]


# As far as torch, trainer and rollout say the same: with one base they share these layers.
FROM ${TRAINER_BASE} AS trainer
USER root
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore PIP_BREAK_SYSTEM_PACKAGES=1 \
    PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 HOME=/tmp LOGNAME=gvm
RUN set -e; getent group 1000 || groupadd --gid 1000 gvm; \
    getent passwd 1000 || useradd --uid 1000 --gid 1000 --home-dir /tmp --no-create-home --shell /usr/sbin/nologin gvm; \
    command -v python || ln -s "$(command -v python3)" /usr/local/bin/python
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
WORKDIR /opt/gvm
ARG TORCH_REQUIREMENTS
ARG TORCH_INDEX
COPY cli/gvm_cli/setup installer/gvm_cli/setup
COPY requirements/torch-cpu.txt requirements/torch-cuda.txt requirements/
COPY ${TORCH_REQUIREMENTS:-requirements/none.txt} requirements/torch.txt
RUN PYTHONPATH=installer python3 -m gvm_cli.setup --torch-index="${TORCH_INDEX}" requirements torch
ARG TRAINER_REQUIREMENTS
COPY ${TRAINER_REQUIREMENTS} requirements/trainer.txt
COPY requirements/tracking.txt requirements/
RUN python3 -m pip install --no-deps -r requirements/tracking.txt -r requirements/trainer.txt
# Some packages are left out on purpose, but none may have the wrong version, as those of another base can.
RUN ! python3 -m pip check | grep 'has requirement'
COPY examples examples
COPY --from=wheel /wheel wheel
RUN python3 -m pip install --no-deps --no-index wheel/*.whl
ARG VERSION
LABEL org.opencontainers.image.title="gvm-trainer" \
      org.opencontainers.image.description="Learner of a GVMTrainingJob: torchrun and DeepSpeed" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
USER 1000:1000
ENTRYPOINT []


FROM ${ROLLOUT_BASE} AS rollout
USER root
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore PIP_BREAK_SYSTEM_PACKAGES=1 \
    PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 HOME=/tmp LOGNAME=gvm
RUN set -e; getent group 1000 || groupadd --gid 1000 gvm; \
    getent passwd 1000 || useradd --uid 1000 --gid 1000 --home-dir /tmp --no-create-home --shell /usr/sbin/nologin gvm; \
    command -v python || ln -s "$(command -v python3)" /usr/local/bin/python
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
WORKDIR /opt/gvm
ARG TORCH_REQUIREMENTS
ARG TORCH_INDEX
COPY cli/gvm_cli/setup installer/gvm_cli/setup
COPY requirements/torch-cpu.txt requirements/torch-cuda.txt requirements/
COPY ${TORCH_REQUIREMENTS:-requirements/none.txt} requirements/torch.txt
RUN PYTHONPATH=installer python3 -m gvm_cli.setup --torch-index="${TORCH_INDEX}" requirements torch
# Only vLLM's build for CPUs links libnuma.
ARG ROLLOUT_REQUIREMENTS
RUN [ -z "${ROLLOUT_REQUIREMENTS}" ] || \
    { apt-get update && apt-get install --yes --no-install-recommends libnuma1 && rm -rf /var/lib/apt/lists/*; }
COPY ${ROLLOUT_REQUIREMENTS:-requirements/none.txt} requirements/rollout.txt
# With rollout.colocate, the learner runs in this image too.
COPY requirements/trainer.txt requirements/tracking.txt requirements/
RUN [ -z "${ROLLOUT_REQUIREMENTS}" ] || \
    python3 -m pip install --no-deps -r requirements/tracking.txt -r requirements/trainer.txt
RUN python3 -m pip install --no-deps -r requirements/rollout.txt
# Even with --enforce-eager vLLM compiles the function that ranks logprobs, and dies where there is no C++ compiler.
ENV TORCH_COMPILE_DISABLE=${ROLLOUT_REQUIREMENTS:+1}
COPY examples examples
COPY --from=wheel /wheel wheel
RUN python3 -m pip install --no-deps --no-index wheel/*.whl
ARG VERSION
LABEL org.opencontainers.image.title="gvm-rollout" \
      org.opencontainers.image.description="vLLM server of a GVMTrainingJob, with its plugin for weight transfer" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
USER 1000:1000
ENTRYPOINT []


FROM ${CUDA_PYTHON} AS cuda-python


# Servers and learner with GPUs. One image for both, because NCCL only connects to its own version. It has the
# environment that `gvm setup` makes on a machine with GPUs, and needs NVIDIA driver 580 or later.
FROM ${CUDA_BASE} AS cuda
USER root
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore PATH=/opt/venv/bin:${PATH} \
    PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 HOME=/tmp LOGNAME=gvm
COPY --from=cuda-python /usr/local /opt/python
# Without the verbs libraries, NCCL would silently use sockets instead of InfiniBand. The base's NCCL goes, so that
# only the pinned one can be loaded.
RUN set -e; export DEBIAN_FRONTEND=noninteractive; apt-get update; \
    apt-get install --yes --no-install-recommends libexpat1 libffi8 libsqlite3-0 \
        libnuma1 libibverbs1 ibverbs-providers librdmacm1; \
    dpkg --purge --force-depends --force-hold libnccl2 libnccl-dev; rm -rf /var/lib/apt/lists/*; \
    getent group 1000 || groupadd --gid 1000 gvm; \
    getent passwd 1000 || useradd --uid 1000 --gid 1000 --home-dir /tmp --no-create-home --shell /usr/sbin/nologin gvm; \
    /opt/python/bin/python3 -m venv /opt/venv
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
WORKDIR /opt/gvm
ARG CUDA_REQUIREMENTS
COPY ${CUDA_REQUIREMENTS} requirements/cuda.txt
RUN python3 -m pip install --no-deps -r requirements/cuda.txt
COPY examples examples
COPY --from=wheel /wheel wheel
RUN python3 -m pip install --no-deps --no-index wheel/*.whl
# The import leaves caches in HOME that only root could write to.
RUN python3 -m pip check && \
    python3 -c "import gvm_trainer.train, gvm_vllm.plugin, torch, vllm; assert torch.version.cuda, 'torch has no CUDA'" && \
    find /tmp -mindepth 1 -delete
ARG VERSION
LABEL org.opencontainers.image.title="gvm-cuda" \
      org.opencontainers.image.description="vLLM server and learner of a GVMTrainingJob, for NVIDIA GPUs" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}"
USER 1000:1000
ENTRYPOINT []


# All of it on one machine without a GPU, for a first look: docker run --rm --network host gvm-quickstart
FROM rollout AS quickstart
USER root
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
COPY requirements/cli.txt requirements/
RUN python3 -m pip install --no-deps -r requirements/cli.txt && \
    rm -r "$(python3 -c 'import kubernetes; print(kubernetes.__path__[0])')/aio" && \
    install --directory --owner 1000 --group 1000 runs
# The images' wheel is built without examples and pins, which operator and allocator have no use for.
COPY requirements/cpu.txt requirements/cuda.txt requirements/
RUN ln -s /opt/gvm "$(python3 -c 'import gvm_cli; print(gvm_cli.__path__[0])')/bundled"
LABEL org.opencontainers.image.title="gvm-quickstart" \
      org.opencontainers.image.description="The gvm command with all that it starts"
USER 1000:1000
ENTRYPOINT ["gvm"]
CMD ["run", "examples/arithmetic.yaml"]
