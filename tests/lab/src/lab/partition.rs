//! Simulates network partitions: a node silently drops packets from some addresses. Each direction is configured
//! separately, so a partition may be one-sided.

use std::{collections::BTreeSet, ffi::OsString, net::Ipv4Addr, time::Duration};

use anyhow::{Context, Result};

use super::{enter, record::Record};
use crate::run;

const LIMIT: Duration = Duration::from_secs(30);

/// Replaces the list of addresses whose packets a node drops.
pub fn set(record: &Record, node: &str, addresses: &[Ipv4Addr]) -> Result<()> {
    let script = script(addresses);
    let words = ["nft", "-f", "-"].map(OsString::from);
    run::with_timeout(
        &mut enter::command(record, node, &words)?,
        script.as_bytes(),
        LIMIT,
    )
    .context("partitions need the `nft` command (Debian package nftables)")?
    .checked()
    .map(drop)
    .with_context(|| format!("on {node}, while running:\n{script}"))
}

/// Returns an nftables script that replaces the rules in one transaction. The rules apply before connection tracking,
/// so that they also affect established connections.
fn script(addresses: &[Ipv4Addr]) -> String {
    let mut script = String::from("table ip lab_partition\ndelete table ip lab_partition\n");
    if !addresses.is_empty() {
        let distinct: BTreeSet<_> = addresses.iter().map(Ipv4Addr::to_string).collect();
        let list = Vec::from_iter(distinct).join(", ");
        script += &format!(
            "table ip lab_partition {{\n  chain partition {{\n    type filter hook prerouting priority -400; policy accept;\n    \
             ip saddr {{ {list} }} drop\n  }}\n}}\n"
        );
    }
    script
}

#[cfg(test)]
mod tests {
    use super::script;

    #[test]
    fn earlier_rules_are_removed_in_the_same_transaction() {
        let none = script(&[]);
        assert_eq!(
            none,
            "table ip lab_partition\ndelete table ip lab_partition\n"
        );
        let two = script(&[
            [10, 0, 0, 2].into(),
            [10, 0, 0, 1].into(),
            [10, 0, 0, 2].into(),
        ]);
        assert!(two.starts_with(&none), "{two}");
        assert!(
            two.contains("ip saddr { 10.0.0.1, 10.0.0.2 } drop"),
            "{two}"
        );
    }
}
