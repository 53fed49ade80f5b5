name: Rust
description: Installs the oldest Rust that Cargo.toml allows, and rustup where it is missing.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        if ! command -v rustup >/dev/null; then
          curl --proto '=https' -fsS https://sh.rustup.rs | sh -s -- -y --default-toolchain none
          PATH=$HOME/.cargo/bin:$PATH
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
        fi
        version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt
        rustup default "$version"
