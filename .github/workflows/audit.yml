# Known vulnerabilities in the pinned requirements, every week and when pins change. `make lock` raises the pins.
name: Audit
on:
  schedule:
  - cron: "17 5 * * 1"
  push:
    branches: [main]
    paths: ["requirements/*.txt"]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
    - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
    - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
      with: {python-version-file: .python-version}
    - run: pipx run pip-audit==2.10.1 --disable-pip --require-hashes --progress-spinner off
        $(printf -- '--requirement %s ' requirements/{operator,allocator,cli,torch,trainer,tracking,rollout}.txt)
