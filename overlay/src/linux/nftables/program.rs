//! Runs the `nft` program in a network namespace. Calls block for a few milliseconds.

use crate::{Error, Result, linux::netns::Ns};
use serde_json::Value;
use std::{
    io::Write as _,
    process::{Command, Stdio},
};

/// Applies rules in one transaction. Nothing is changed if `nft` refuses any of them.
pub(super) fn apply(ns: &Ns, rules: &str) -> Result<()> {
    ns.run(|| {
        let mut nft = Command::new("nft")
            .args(["-f", "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(Error::NoNft)?;
        if let Some(mut stdin) = nft.stdin.take() {
            stdin
                .write_all(rules.as_bytes())
                .map_err(Error::io("writing rules to nft"))?;
        }
        let output = nft
            .wait_with_output()
            .map_err(Error::io("waiting for nft"))?;
        if output.status.success() {
            Ok(())
        } else {
            let message = String::from_utf8_lossy(&output.stderr);
            Err(Error::Nft(message.trim().to_owned()))
        }
    })
}

/// Lists a table, by default of the family `ip`, as the objects of nft's JSON output. `None` if there is no such table.
pub(super) fn list_table(ns: &Ns, table: &str) -> Result<Option<Vec<Value>>> {
    let (family, table) = table.split_once(' ').unwrap_or(("ip", table));
    ns.run(|| {
        let output = Command::new("nft")
            .args(["-j", "list", "table", family, table])
            .stdin(Stdio::null())
            .output()
            .map_err(Error::NoNft)?;
        if !output.status.success() {
            return Ok(None);
        }
        let listing: Value = serde_json::from_slice(&output.stdout)
            .map_err(|e| Error::Nft(format!("unreadable listing: {e}")))?;
        Ok(listing.get("nftables").and_then(Value::as_array).cloned())
    })
}

/// Returns the number of rules in a table; 0 if there is no such table.
pub(super) fn count_rules(ns: &Ns, table: &str) -> Result<usize> {
    let listing = list_table(ns, table)?.unwrap_or_default();
    Ok(listing
        .iter()
        .filter(|object| object.get("rule").is_some())
        .count())
}
