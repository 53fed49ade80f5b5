//! Measures the limits of one manager. Runs in a separate process, whose memory use is then only that of the measured
//! code.

pub mod tasks;

use std::{net::Ipv4Addr, path::Path, sync::Arc};

use anyhow::{Context, Result};
use api::model::{ClusterSpec, NodeDescription};
use disk_encryption::KeyFile;
use manager::{Founding, Manager, ManagerConfig, Pace};
use rpc::{dialer::Dialer, tls::Tls};

/// Creates a cluster of one manager, which runs in this process and stores its state in a folder.
///
/// # Errors
/// If the state can't be written.
pub async fn one_manager(dir: &Path, spec: ClusterSpec) -> Result<(Manager, Founding)> {
    let addr = Ipv4Addr::LOCALHOST;
    let description = NodeDescription {
        hostname: "manager".into(),
        ..NodeDescription::default()
    };
    let founding = Founding::new(
        spec,
        None,
        Default::default(),
        description,
        addr,
        2377,
        rpc::now(),
    )?;
    let config = ManagerConfig {
        instance: Default::default(),
        dir: dir.join("raft"),
        keys: Arc::new(KeyFile::create(&dir.join("raft.key"))?),
        identity: founding.identity,
        addr: format!("{addr}:2377"),
        ca_pem: founding.material.ca_pem.clone(),
        dialer: Dialer::new(Tls::new(&founding.material)?),
        pace: Pace::default(),
        socket: dir.join("clusterd.sock"),
    };
    let manager = Manager::init(config, &founding).await?;
    Ok((manager, founding))
}

/// Returns the peak memory use of this process in MiB.
///
/// # Errors
/// If `/proc/self/status` can't be read.
pub fn peak_mib() -> Result<f64> {
    let text = std::fs::read_to_string("/proc/self/status")?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .context("/proc/self/status has no VmHWM")?;
    let kib: f64 = line.trim().trim_end_matches("kB").trim().parse()?;
    Ok(kib / 1024.0)
}
