# The parts of `make release-check` that fit a hosted runner. `test-vm` needs KVM or hours.
name: Long tests

on:
  schedule:
    - cron: "43 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: 0

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        target: [demo tour, test-apps, test-long, sim BUGS=1, fresh-seeds]
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
          # The tests of upgrades build earlier releases from the history.
          fetch-depth: 0
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/cache
        with:
          name: ${{ matrix.target }}
      - uses: ./.github/actions/make-as-root
        with:
          arguments: ${{ matrix.target }}
