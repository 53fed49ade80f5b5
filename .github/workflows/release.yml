# A tag such as v0.2.0 makes a draft release with the packages of both architectures, and clusterctl for macOS.
# A start by hand on a branch only tests and builds them.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/ci.yml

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
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - name: Check that the tag is the version in Cargo.toml
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      # No cache, so that the packages come from the sources alone.
      - uses: ./.github/actions/rust
      - run: make packages
      - run: make packages ARCH=arm64 NATIVE=target/release
      - run: make macos
      - run: lintian --fail-on error target/packages/*.deb
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: packages
          path: target/packages/
          if-no-files-found: error

  # The Mac's client is linked on Linux, so only a Mac shows that it starts.
  macos:
    needs: packages
    runs-on: macos-15
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: packages
          path: packages
      - name: Start the packaged client
        run: |
          tar -xzf packages/clusterctl-*-macos-arm64.tar.gz -C "$RUNNER_TEMP" --strip-components 1
          "$RUNNER_TEMP/clusterctl" --version
          "$RUNNER_TEMP/clusterctl" deploy --check -c docs/examples/flask/compose.yaml

  release:
    needs: [tests, packages, macos]
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      id-token: write
      attestations: write
    defaults:
      run:
        working-directory: packages
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: packages
          path: packages
      - run: sha256sum --check SHA256SUMS
      - name: List the libraries
        uses: anchore/sbom-action@e22c389904149dbc22b58101806040fa8d37a610 # v0.24.0
        with:
          file: Cargo.lock
          format: spdx-json
          output-file: packages/sbom.spdx.json
          upload-artifact: false
          upload-release-assets: false
      - uses: actions/attest-build-provenance@96278af6caaf10aea03fd8d33a09a777ca52d62f # v3.2.0
        # GitHub attests for private repositories only in its Enterprise plan.
        if: ${{ !github.event.repository.private }}
        with:
          subject-path: packages/*
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "clusterd ${GITHUB_REF_NAME#v}"
          --notes "CHANGELOG.md lists the changes, and docs/guides/upgrade.md the steps of an upgrade." ./*
