# make run and make test set up by themselves: all they need is Linux, make, and the Python that .python-version names.
# That is 3.14 because vLLM has no build for a newer one.
PYTHON_VERSION := $(shell read -r version < .python-version; echo $$version)
PYTHON ?= python$(PYTHON_VERSION)
VENV := .venv
BIN := $(VENV)/bin
READY := $(VENV)/.ready
# PyTorch's own index of CPU wheels, asked when pip's indexes have none.
TORCH_INDEX ?= https://download.pytorch.org/whl/cpu
PACKAGES := $(dir $(wildcard */gvm_*/__init__.py))
# tests/conftest.py says how many workers run, and which tests stay together. Not reordered: the long ones come first.
PARALLEL := --numprocesses auto --maxprocesses 8 --no-loadscope-reorder

# A whole MLflow server does not fit the pins, so it has an environment of its own.
MLFLOW := build/mlflow-server/bin/mlflow
# Nor does OpenEnv.
OPENENV := build/openenv/bin/openenv
# Nor do the frameworks for agents. Only the processes of the tests' episodes import them.
FRAMEWORKS := build/frameworks

# What `make test` and `make test-integration` leave out because it takes long, or a GPU.
APART := not slow and not gpu
REHEARSALS := tests/integration/test_rehearsal.py
# These need most of the memory, so nothing runs beside them.
REAL_SHAPES := tests/integration/test_real_shapes.py
# The slow tests write models of many gigabytes. Only the files of a failed test are kept.
TIDY := -o tmp_path_retention_policy=failed

.PHONY: setup run deploy undeploy test test-quick test-component test-integration test-larger test-cluster test-slow test-agents test-rehearsal test-lowest test-newest gpu lint fix generate docs lock bench chaos e2e soak release-check release-golden clean help

help: ## list the commands
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 18

setup: $(READY) ## make the environment (.venv) from the pinned requirements

# $(call environment,FOLDER,LISTS): a virtual environment with these pins and this clone, by the code of `gvm setup`.
define environment
@test "$$(uname -s)" = Linux || { echo "make: training needs Linux, and this is $$(uname -s). $(USE_THE_IMAGE)" >&2; exit 1; }
@test ! -e $(1)/bin/python || $(call is_supported,$(1)/bin/python) || { echo "make: $(1) was not made with Python" \
	"$(PYTHON_VERSION); remove that folder, and run make again" >&2; exit 1; }
@test -e $(1)/bin/python || $(call is_supported,$(PYTHON)) || { echo "make: found no Python $(PYTHON_VERSION);" \
	"install it (uv python install $(PYTHON_VERSION)), or name it with make PYTHON=... $(USE_THE_IMAGE)" >&2; exit 1; }
test -e $(1)/bin/python || $(PYTHON) -m venv --without-pip $(1)
PYTHONPATH=cli $(1)/bin/python -m gvm_cli.setup --torch-index='$(TORCH_INDEX)' requirements $(2)
$(1)/bin/python -m pip install --quiet --disable-pip-version-check --no-deps --no-build-isolation --editable .
endef
is_supported = case "$$($(1) --version 2>/dev/null)" in "Python $(PYTHON_VERSION)."*) true;; *) false;; esac
USE_THE_IMAGE := Or use the container image: docker build --target quickstart --tag gvm-quickstart . && docker run --rm --network host gvm-quickstart

$(READY): $(addprefix requirements/,cpu.txt dev.txt torch-cpu.txt torch-cuda.txt) pyproject.toml .python-version
	$(call environment,$(VENV),cpu dev)
	touch $@

run: $(READY) ## train the example: examples/arithmetic.yaml into runs/arithmetic
	$(BIN)/gvm run examples/arithmetic.yaml

# These two need no environment, and run on any system with Python 3.9 or newer. docs/install.md lists their variables.
RELEASE ?= gvm-operator
OPERATOR_NAMESPACE ?= gvm-system
DEPLOY = python3 -m tools.deploy $@ --context='$(CONTEXT)' --release='$(RELEASE)' \
	--operator-namespace='$(OPERATOR_NAMESPACE)'

deploy: ## build the container images, load them into kind, minikube or k3d or push them to REGISTRY=, and install the operator
	@$(DEPLOY) --namespace='$(NAMESPACE)' --registry='$(REGISTRY)' --cluster='$(CLUSTER)' --values='$(VALUES)' \
		--cuda='$(CUDA)' --platform='$(PLATFORM)' --builder='$(BUILDER)' --build-flags='$(BUILD_FLAGS)' \
		--torch-index='$(TORCH_INDEX)'

undeploy: ## remove the operator; jobs and volume claims stay
	@$(DEPLOY)

test: $(READY) ## the unit tests, and one real run on vLLM and DeepSpeed
	$(BIN)/python -m pytest $(PARALLEL) -m "$(APART)" tests/smoke tests/unit

test-quick: $(READY) ## the unit tests alone
	$(BIN)/python -m pytest $(PARALLEL) -m "$(APART)" tests/unit

test-component: $(READY) ## tests of larger parts: the trainer with torch, commands, the chart
	$(BIN)/python -m pytest $(PARALLEL) -m "$(APART)" tests/component

test-integration: $(READY) ## tests on real servers and in a browser
	$(BIN)/python -m pytest $(PARALLEL) -m "$(APART)" tests/integration

test-larger: $(READY) ## the last two in one session, which imports the libraries only once
	$(BIN)/python -m pytest $(PARALLEL) -m "$(APART)" tests/integration tests/component

test-cluster: $(READY) ## the operator, the chart and the commands on a Kubernetes control plane, one test at a time
	$(BIN)/python -m pytest -m "$(APART)" tests/cluster

test-slow: $(READY) $(MLFLOW) $(OPENENV) ## real architectures, studies, and the rarer cases of the other tiers: about two and a half hours on two cores, and most of 24 GB of memory
	GVM_TEST_MLFLOW=$(CURDIR)/$(MLFLOW) GVM_TEST_OPENENV=$(CURDIR)/$(dir $(OPENENV))python $(BIN)/python -m pytest $(TIDY) --numprocesses 2 --no-loadscope-reorder -m slow --ignore=$(REHEARSALS) --ignore=$(REAL_SHAPES) tests
	$(BIN)/python -m pytest $(TIDY) -m slow $(REAL_SHAPES)

test-agents: $(READY) $(FRAMEWORKS) ## real frameworks for agents play and train
	GVM_TEST_FRAMEWORKS=$(CURDIR)/$(FRAMEWORKS) $(BIN)/python -m pytest -m "$(APART)" tests/agents

test-rehearsal: $(READY) ## the jobs that gvm init writes for GPUs: a small model trains in bfloat16, is interrupted, resumes and is exported
	$(BIN)/python -m pytest $(TIDY) -m slow $(REHEARSALS)

test-lowest: $(READY) ## tests and a real run with the lowest versions that pyproject.toml allows
	$(BIN)/python -m tools.lowest_versions

test-newest: $(READY) ## tests and a real run with the newest transformers, TRL and PEFT; weight syncs into the newest vLLM
	$(BIN)/python -m tools.newest_versions

$(MLFLOW): | $(READY)
	$(BIN)/python -m venv $(dir $(@D))
	$(@D)/pip install --quiet mlflow==3.19.0

$(OPENENV): | $(READY)
	$(BIN)/python -m venv $(dir $(@D))
	$(@D)/pip install --quiet openenv==0.10.0

$(FRAMEWORKS): | $(READY)
	$(BIN)/python -m pip install --quiet --no-warn-conflicts --target $@ openai-agents==0.33.1 langchain==1.7.2 \
		langchain-openai==1.8.11 langchain-anthropic==1.9.4 'pydantic-ai-slim[openai,anthropic]==2.86.0' \
		smolagents==1.26.2 litellm==1.117.1 anthropic==2.25.0

gpu: ## on a machine with NVIDIA GPUs: a probe and init's jobs (MODEL=, DATASET=), tests and benchmarks (ONLY=first-hour skips those), into docs/gpu-results.md
	@PATH="$$PATH:/usr/lib/wsl/lib" nvidia-smi -L >/dev/null 2>&1 || { echo "make: no NVIDIA GPU here; run make gpu on a machine that has one"; exit 1; }
	$(call environment,$(VENV)-cuda,cuda dev)
	$(VENV)-cuda/bin/python -m benchmarks.gpu $(if $(MODEL),--model='$(MODEL)') $(if $(DATASET),--dataset='$(DATASET)') $(addprefix --only=,$(ONLY))

lint: $(READY) docs ## ruff, mypy, import-linter, and the documentation's links
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy $(PACKAGES) benchmarks tools
	$(BIN)/lint-imports

fix: $(READY) ## format the code, and fix what ruff can
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

generate: $(READY) ## write generated files: crds/, the chart's copy and dashboards, the reference pages in docs/, and copies of the version
	$(BIN)/python -m tools.version
	$(BIN)/python -m tools.crd > crds/gvmtrainingjobs.yaml.new
	mv crds/gvmtrainingjobs.yaml.new crds/gvmtrainingjobs.yaml
	$(BIN)/python -m tools.job_reference > docs/job-reference.md.new
	mv docs/job-reference.md.new docs/job-reference.md
	$(BIN)/python -m tools.metrics_reference > docs/metrics.md.new
	mv docs/metrics.md.new docs/metrics.md
	$(BIN)/python -m tools.metrics_jsonl_reference > docs/metrics-jsonl.md.new
	mv docs/metrics-jsonl.md.new docs/metrics-jsonl.md
	$(BIN)/python -m tools.allocator_reference > docs/allocator-api.md.new
	mv docs/allocator-api.md.new docs/allocator-api.md
	$(BIN)/python -m tools.command_reference > docs/commands.md.new
	mv docs/commands.md.new docs/commands.md
	$(BIN)/python -m tools.dashboards charts/gvm-operator/dashboards
	cp crds/gvmtrainingjobs.yaml charts/gvm-operator/files/gvmtrainingjobs.yaml

docs: $(READY) ## build the documentation as a site in build/site, and check its links
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict

bench: $(READY) ## the benchmarks of sampling and weight syncs, one JSON object each
	for name in rollout sampling weight_sync adapter; do $(BIN)/python -m benchmarks.$$name --json || exit 1; done
	$(BIN)/python -m benchmarks.weight_sync --folder /dev/shm --json

chaos: $(READY) ## kill and freeze processes of runs, interrupt judge and store, and write benchmarks/results/chaos.md (resumable)
	$(BIN)/python -m benchmarks.chaos
	$(BIN)/python -m benchmarks.chaos --outages
	$(BIN)/python -m benchmarks.chaos --vllm

e2e: $(READY) ## the whole product on a cluster: container images, chart, kubectl apply (CLUSTER=folder of up, kubeconfig, build-image)
	$(BIN)/python tests/e2e/run.py

# The commit of the last release, which is set after each one.
PREVIOUS ?= ed8ef0f8
MINUTES ?= 60

soak: $(READY) ## train in real pods for MINUTES=60, through an upgrade and kills, in kubectl's current context (images as for deploy)
	$(BIN)/python tests/e2e/soak.py --previous='$(PREVIOUS)' --minutes='$(MINUTES)' --registry='$(REGISTRY)' \
		--cluster='$(abspath $(CLUSTER))' --platform='$(PLATFORM)' --builder='$(BUILDER)' --build-flags='$(BUILD_FLAGS)' \
		--torch-index='$(TORCH_INDEX)' $(SOAK_FLAGS)

release-check: $(READY) ## build wheel, source, chart and bills of materials into dist/, and try each in an empty place, with a whole run
	$(BIN)/python tests/release/run.py


release-golden: $(READY) ## record what this release leaves behind, for the upgrade tests of later ones
	PYTHONPATH=$(CURDIR):$(CURDIR)/tests/support $(BIN)/python tests/release/golden.py
	PYTHONPATH=$(CURDIR):$(CURDIR)/tests/support $(BIN)/python tests/release/golden_kinds.py

lock: $(READY) ## write the pins of requirements/*.txt
	PATH=$(CURDIR)/$(BIN):$$PATH $(BIN)/python requirements/lock.py

clean: ## remove the environment and caches; runs/ stays
	rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache
