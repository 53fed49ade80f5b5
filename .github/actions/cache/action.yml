name: Cache
description: Keeps the compiled libraries and the tools of the tests between runs.
inputs:
  name:
    description: Jobs that build the same share this name.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/cache@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
      with:
        key: ${{ inputs.name }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'tests/workspace-hack/Cargo.toml', 'tests/setup/*') }}
        # Test programs are large, and each run links them again.
        path: |
          ~/.cargo/registry
          target/peers
          target/*/build/*/*/fingerprint
          target/*/build/*/*/run
          target/*/build/*/*/out/*
          !target/*/build/*/*/out/*-????????????????
