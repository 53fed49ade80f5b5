//! Tests of the crate's public interface, as one program.

mod encryption;
mod figures;
mod host;
mod ingress;
mod lab;
mod lifecycle;
mod names;
mod networks;
