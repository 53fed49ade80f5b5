name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

env:
  CARGO_INCREMENTAL: 0

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/cache
        with:
          name: lint
      - run: make lint

  # Code for Linux alone can break the Mac's client, and no test would notice.
  macos-client:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/cache
        with:
          name: macos-client
      - run: make macos PROFILE=dev

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        target: [test test-lab, test-machines]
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
