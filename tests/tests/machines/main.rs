//! Tests on Debian machines with systemd and sshd. `make test-machines` runs them.

mod access;
mod add_and_rm;
mod careless;
mod harness;
mod init;
mod packages;
mod production;
mod reader;
mod second_week;
mod shared;
mod upgrade;
