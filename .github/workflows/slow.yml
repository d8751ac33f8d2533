# The tests that take too long for every change: real architectures, episodes, pretended GPUs on two ranks, MLflow,
# and the rehearsals of the jobs that gvm init writes. They run weekly, and a release needs them.
name: Slow tests
on:
  schedule:
  - cron: "17 2 * * 0"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  slow:
    name: ${{ matrix.target }}
    runs-on: ${{ vars.LARGE_RUNNER || 'ubuntu-24.04' }} # the largest architectures need 24 GB of memory
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        target: [test-slow, test-agents, test-rehearsal]
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
    - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
      with: {python-version-file: .python-version}
    - name: Install Prometheus, and micromamba for the other servers
      run: .github/prepare-runner
    - run: bash .ci/run ${{ matrix.target }}
