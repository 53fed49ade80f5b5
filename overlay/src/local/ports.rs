//! Reserves the published ports of containers.

use super::keys;
use crate::{
    Error, PortBinding, Result, TaskId,
    ipv6_ports::Target,
    linux::{HostThread, PortReservation, UNKNOWN_HOLDER},
    network_companion::NetworkCompanion,
};
use std::{
    net::{Ipv4Addr, SocketAddrV4},
    time::Duration,
};

/// Number of repetitions if no listener has a taken port. A child process holds the reservation of a stopped container
/// between fork and exec.
const RETRIES: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(30);

/// Reserves a port of the container `id`, and has the companion open it over IPv6. Replaces the number 0 with a free one.
pub(super) async fn hold(
    thread: &HostThread,
    companion: &NetworkCompanion,
    id: &TaskId,
    port: &mut PortBinding,
) -> Result<PortReservation> {
    let mut retries = 0..RETRIES;
    let reservation = loop {
        match PortReservation::bind(thread, *port).await {
            Err(Error::PortTaken { holder, .. })
                if holder == UNKNOWN_HOLDER && retries.next().is_some() =>
            {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            result => break result?,
        }
    };
    port.host_port = reservation.port();
    if port.host_addr.is_none() {
        let target = Target {
            protocol: port.protocol,
            to: SocketAddrV4::new(Ipv4Addr::LOCALHOST, port.host_port),
            source: None,
        };
        // Fails on a host without IPv6.
        let _ = companion
            .open_port(keys::port(id, port), target, thread)
            .await;
    }
    Ok(reservation)
}
