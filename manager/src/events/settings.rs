//! Events of the cluster's settings. They name the settings without their values, which only some users may read. Pure.

use api::model::{Cluster, RouteSettings};
use api::proto::ClusterEvent;

fn event(action: &str, message: String) -> ClusterEvent {
    ClusterEvent {
        kind: "cluster".into(),
        action: action.into(),
        message,
        ..ClusterEvent::default()
    }
}

/// Returns the event for the settings that have changed, if any has.
fn updated(settings: &[(&str, bool)]) -> Option<ClusterEvent> {
    let changed = settings.iter().filter(|(_, has_changed)| *has_changed);
    let names: Vec<&str> = changed.map(|(name, _)| *name).collect();
    (!names.is_empty()).then(|| event("updated", names.join(", ")))
}

pub(super) fn cluster(old: Option<&Cluster>, new: Option<&Cluster>) -> Option<ClusterEvent> {
    let new = new?;
    let Some(old) = old else {
        return Some(event("created", String::new()));
    };
    let (a, b) = (&old.spec, &new.spec);
    updated(&[
        (
            "address pools",
            (a.address_pool, a.subnet_prefix, &a.more_address_pools)
                != (b.address_pool, b.subnet_prefix, &b.more_address_pools),
        ),
        ("name", a.name != b.name),
        ("heartbeat", a.heartbeat_ms != b.heartbeat_ms),
        ("dead-after", a.dead_after_ms != b.dead_after_ms),
        ("replace-after", a.replace_after_ms != b.replace_after_ms),
        ("task-history", a.task_history != b.task_history),
        ("worker-exec", a.worker_exec != b.worker_exec),
        ("workers", a.strict_workers != b.strict_workers),
        ("closed-subnet", a.closed_subnets != b.closed_subnets),
        ("side-by-side", a.side_by_side != b.side_by_side),
        (
            "encrypt",
            a.encrypt != b.encrypt || a.allows_plain != b.allows_plain,
        ),
        (
            "traffic between nodes is now encrypted",
            !old.encrypted && new.encrypted,
        ),
        (
            "traffic between nodes is no longer encrypted",
            old.encrypted && !new.encrypted,
        ),
        ("cert-expiry", a.cert_expiry_ms != b.cert_expiry_ms),
        ("auto-rebalance", a.auto_rebalance != b.auto_rebalance),
        ("data-path-port", a.data_path_port != b.data_path_port),
        ("gateway-pool", a.gateway_pool != b.gateway_pool),
        ("settings of Swarm", a.docker_tuning != b.docker_tuning),
        ("autolock", old.lock.version != new.lock.version),
        ("join tokens", old.tokens != new.tokens),
        ("root certificate", old.ca != new.ca),
        (
            "backup schedule",
            old.recovery.schedule != new.recovery.schedule,
        ),
    ])
}

pub(super) fn routes(old: &RouteSettings, new: &RouteSettings) -> Option<ClusterEvent> {
    updated(&[
        ("acme-email", old.acme_email != new.acme_email),
        ("acme-directory", old.acme_directory != new.acme_directory),
        ("acme-ca", old.acme_ca_pem != new.acme_ca_pem),
        ("route-constraint", old.constraints != new.constraints),
        ("trusted-proxy", old.trusted_proxies != new.trusted_proxies),
        ("proxy-protocol", old.proxy_protocol != new.proxy_protocol),
        ("dashboard", old.dashboard != new.dashboard),
    ])
}
