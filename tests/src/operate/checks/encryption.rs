//! While the cluster encrypts, no packet between two nodes shows a request, a response or a row.

use anyhow::Result;

use super::Check;
use crate::{
    capture::{Capture, Counts},
    operate::{
        cluster::{Cluster, clusterctl},
        stack::WEB_HOST,
    },
};

const MARKERS: &[&str] = &[
    WEB_HOST,
    "200 OK",
    "into writes",
    "from writes",
    "INSERT 0 1",
];

/// Turns the encryption on or off, unless the programs are too old for it.
pub fn switch(cluster: &mut Cluster<'_>) -> Result<()> {
    if !clusterctl(cluster.entry(), "cluster update --help")?
        .stdout
        .contains("--encrypt")
    {
        return Ok(());
    }
    check(cluster)?;
    let is_wanted = cluster.capture.take().is_none();
    cluster.insist(&format!("cluster update --encrypt={is_wanted}"))?;
    if is_wanted {
        cluster.capture = Some(Capture::start(cluster.lab, MARKERS)?);
    }
    Ok(())
}

pub fn check(cluster: &Cluster<'_>) -> Result<()> {
    let Some(Counts { all, marked }) = cluster.capture.as_ref().map(Capture::take) else {
        return Ok(());
    };
    let text = format!("{marked} of {all} packets between nodes show a request or a row");
    if marked > 0 {
        return Check::Encryption.fail(text);
    }
    (cluster.print)(&format!("   {text}"));
    Ok(())
}
