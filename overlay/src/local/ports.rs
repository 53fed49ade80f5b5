//! Reserves the published ports of containers.

use crate::{
    Error, PortBinding, Result,
    ipv6_ports::Ipv6Port,
    linux::{HostThread, PortReservation, UNKNOWN_HOLDER},
};
use std::{net::Ipv4Addr, sync::Arc, time::Duration};

/// Number of repetitions if no listener has a taken port. A child process holds the reservation of a stopped container
/// between fork and exec.
const RETRIES: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(30);

/// A port that is reserved, and open over IPv6, until this is dropped.
#[derive(Debug)]
pub(super) struct HeldPort {
    _reservation: PortReservation,
    _ipv6: Option<Ipv6Port>,
}

/// Reserves a port. Replaces the number 0 with a free one.
pub(super) async fn hold(thread: &Arc<HostThread>, port: &mut PortBinding) -> Result<HeldPort> {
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
    let ipv6 = match port.host_addr {
        // Fails on a host without IPv6.
        None => Ipv6Port::open(
            thread.clone(),
            port.protocol,
            port.host_port,
            Ipv4Addr::LOCALHOST,
        )
        .await?
        .ok(),
        Some(_) => None,
    };
    Ok(HeldPort {
        _reservation: reservation,
        _ipv6: ipv6,
    })
}
