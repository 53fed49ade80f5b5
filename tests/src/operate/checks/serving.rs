//! Each service serves, or `status --check` fails and names it. While all nodes work, no bad release keeps the web
//! service down.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::Check;
use crate::{
    operate::{
        clients::now_ms,
        cluster::{Cluster, clusterctl, poll},
        stack::WEB,
    },
    wait_for,
};

/// Time for which a service may be starting before `status` is asked.
const PATIENCE: Duration = Duration::from_secs(20);

/// Returns true if all services serve.
pub fn check(cluster: &Cluster<'_>) -> Result<bool> {
    let (since_ms, mut all_serve) = (now_ms(), true);
    for service in cluster.clients.services() {
        let serves = || cluster.clients.record(&service).served_at_ms >= since_ms;
        if wait_for("the service serves", PATIENCE, || Ok(serves())).is_ok() {
            continue;
        }
        let named = poll(&format!("{service} serves, or `status` names it"), || {
            if !serves() {
                let has_excuse = service != WEB || cluster.away.is_some();
                ensure!(has_excuse, "all nodes work, and a release of it has worked");
                let status = clusterctl(cluster.entry(), "status --check")?;
                let mut warnings = status.stdout.lines().chain(status.stderr.lines());
                // A service on a lost node is listed below that node.
                let is_finding = |line: &str| {
                    ["Fault:", "Warning:", "  Service "]
                        .iter()
                        .any(|it| line.starts_with(it))
                };
                let names = |line: &str| is_finding(line) && line.contains(&service);
                ensure!(
                    !status.success() && warnings.any(names),
                    "{}",
                    status.stdout
                );
                (cluster.print)(&format!("   {service} is down, and `status` names it"));
            }
            Ok(serves())
        });
        all_serve &= Check::Serving.require(named)?;
    }
    Ok(all_serve)
}
