//! Tests on Debian machines with systemd and sshd. `make test-machines` runs them.

mod add_and_rm;
mod harness;
mod init;
mod packages;
mod second_week;
mod shared;
mod upgrade;
