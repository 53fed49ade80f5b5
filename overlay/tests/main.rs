//! Tests of the crate's public interface, as one program.

mod companion;
mod data_path;
mod encryption;
mod figures;
mod host;
mod ingress;
mod interfaces;
mod lab;
mod lifecycle;
mod listing;
mod names;
mod neighbours;
mod networks;
mod packets;
