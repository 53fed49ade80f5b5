name: make as root
description: Prepares a hosted runner for the labs, and runs make as root.
inputs:
  arguments:
    description: Targets and variables of make.
    required: true
runs:
  using: composite
  steps:
    # The test images are made from Debian's packages. A running dockerd drops the labs' forwarded packets.
    - shell: bash
      run: |
        sudo apt-get update -q
        sudo apt-get install -yq debian-archive-keyring
        sudo systemctl stop docker.socket docker.service
        sudo iptables -P FORWARD ACCEPT
        sudo git config --system --add safe.directory "$PWD"
    - shell: bash
      env:
        ARGUMENTS: ${{ inputs.arguments }}
      run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make $ARGUMENTS
    # The runner's user saves the cache.
    - shell: bash
      run: sudo chown -R "$USER" target ~/.cargo
