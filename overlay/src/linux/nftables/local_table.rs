//! The host's table for local networks. Calls run the `nft` program and block for a few milliseconds.

use super::{conntrack::forget_host_flows, program};
use crate::{
    Protocol, Result,
    linux::netns::Ns,
    plan::{LOCAL_TABLE, LocalRules},
};

/// Changes the table from `old` to `new` in one transaction. Replaces it if `old` is absent or not what it contains.
///
/// # Errors
/// If nft refuses the rules. Nothing is changed then.
pub fn set_local_rules(host: &Ns, old: Option<&LocalRules>, new: &LocalRules) -> Result<()> {
    program::apply(host, &new.script(old)).or_else(|_| program::apply(host, &new.script(None)))?;
    let mut added = new
        .ports
        .iter()
        .filter(|port| old.is_none_or(|old| !old.ports.contains(port)));
    if added.any(|(port, _)| port.protocol == Protocol::Udp) {
        forget_host_flows(host, |flow, own| new.is_stale(flow, own))?;
    }
    Ok(())
}

/// Returns false if the table is missing or has lost some of these rules, as after the reload of a firewall.
///
/// # Errors
/// If nft can't be run.
pub fn has_local_rules(host: &Ns, rules: &LocalRules) -> Result<bool> {
    Ok(program::count_rules(host, LOCAL_TABLE)? == rules.rule_count())
}
