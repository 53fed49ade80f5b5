# A tag such as v0.2.0 makes a draft release with the packages of both architectures, and clusterctl for macOS.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    # The oldest system that the packages support.
    container: debian:12
    timeout-minutes: 180
    steps:
      - name: Install tools
        run: |
          apt-get update -q
          apt-get install -yq --no-install-recommends ca-certificates curl gcc git libc6-dev lintian make
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag is the version in Cargo.toml
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: ./.github/actions/rust
      - run: make packages
      - run: make packages ARCH=arm64 NATIVE=target/release
      - run: make macos
      - run: lintian --fail-on error target/packages/*.deb
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/packages/
          if-no-files-found: error

  release:
    needs: packages
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: sha256sum --check SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "clusterd ${GITHUB_REF_NAME#v}"
          --notes "CHANGELOG.md lists the changes, and docs/guides/upgrade.md the steps of an upgrade." ./*
