//! Tests on Debian machines with systemd and sshd. `make test-machines` runs them.

mod harness;
mod packages;
