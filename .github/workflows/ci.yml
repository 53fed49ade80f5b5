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

env:
  CARGO_INCREMENTAL: 0

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: make lint

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        target: [test, test-machines]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The tests of upgrades build earlier releases from the history.
          fetch-depth: 0
      - uses: ./.github/actions/rust
      - name: Prepare the machine
        # The test images are made from Debian's packages. A running dockerd drops the labs' forwarded packets.
        run: |
          sudo apt-get update -q
          sudo apt-get install -yq debian-archive-keyring
          sudo systemctl stop docker.socket docker.service
          sudo iptables -P FORWARD ACCEPT
          sudo git config --system --add safe.directory "$PWD"
      - name: make ${{ matrix.target }}
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make ${{ matrix.target }}
