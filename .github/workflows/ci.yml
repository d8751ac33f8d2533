# What must pass before anything lands. Each job runs one part of .ci/run, the same script that runs anywhere.
name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  ci:
    name: ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        target: [lint, test, test-component, test-integration, test-cluster]
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
    - id: python
      uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
      with: {python-version-file: .python-version}
    - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: |
          .venv
          build/servers
        key: ubuntu-24.04-${{ steps.python.outputs.python-version }}-${{ hashFiles('requirements/*.txt', '.ci/run') }}
    - name: Install Prometheus, and micromamba for the other servers
      run: .github/prepare-runner
    - run: bash .ci/run ${{ matrix.target }}
