//! Routes, certificates, networks and addresses.

mod address;
mod certificates;
mod closed;
mod encryption;
mod hosts;
mod networks;
mod packets;
mod route_settings;
mod routes;
mod vpn;
