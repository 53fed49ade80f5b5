//! Makes the firewalls of other software accept containers' packets. Calls run programs and block for some milliseconds.

use super::{netns::Ns, nftables::TABLE};
use crate::{
    Error, Result,
    plan::{
        FORWARDING_TABLE, Filter, ForeignChain, INGRESS_TABLE, LOCAL_TABLE, dropping_chain,
        dropping_filter, examine_filter, link_patterns, removal_changes,
    },
};
use message::Message;
use message::message;
use serde_json::Value;
use std::{
    fs,
    process::{Command, Stdio},
    sync::{Mutex, PoisonError},
};

/// Zone of firewalld whose links accept everything.
const ZONE: &str = "--zone=trusted";

/// Keeps the overlay and the local networks from adding the same rules at once.
static OPENING: Mutex<()> = Mutex::new(());

/// Adds accept rules where the firewalls of this host expect those of other programs. Returns a warning for each firewall
/// that has to be changed by hand.
///
/// # Errors
/// If the namespace can't be entered.
pub fn open_firewalls(host: &Ns) -> Result<Vec<Message>> {
    let _opening = OPENING.lock().unwrap_or_else(PoisonError::into_inner);
    visit_firewalls(host, open_filter, open_firewalld)
}

/// Returns a warning for each firewall that has to be changed by hand, and changes none.
///
/// # Errors
/// If the namespace can't be entered.
pub fn examine_firewalls(host: &Ns) -> Result<Vec<Message>> {
    visit_firewalls(
        host,
        |rules| open_filter(rules).map(|_| Vec::new()),
        || Ok(()),
    )
}

/// Applies `open_filter` to the rules of iptables and `open_firewalld` to firewalld, and returns all warnings.
fn visit_firewalls(
    host: &Ns,
    open_filter: fn(&str) -> std::result::Result<Vec<String>, Message>,
    open_firewalld: fn() -> std::result::Result<(), Message>,
) -> Result<Vec<Message>> {
    host.run(|| {
        let mut problems = Vec::new();
        let chains = forward_chains();
        if chains.iter().any(|(chain, _)| is_of_iptables(chain)) {
            problems.extend(change_iptables(&["iptables-nft", "iptables"], open_filter).err());
        }
        if has_legacy_rules() {
            problems.extend(change_iptables(&["iptables-legacy", "iptables"], open_filter).err());
        }
        if chains.iter().any(|(chain, _)| is_of_firewalld(chain)) {
            problems.extend(open_firewalld().err());
        }
        for (chain, drops) in &chains {
            let is_known = is_of_iptables(chain) || is_of_firewalld(chain);
            if *drops && !is_known && !accepts_containers(chain) {
                problems.push(dropping_chain(chain));
            }
        }
        Ok(problems)
    })
}

/// Removes the rules that [`open_firewalls`] has added.
///
/// # Errors
/// If the namespace can't be entered, or a firewall refuses the removal.
pub fn restore_firewalls(host: &Ns) -> Result<()> {
    host.run(|| {
        let chains = forward_chains();
        let mut problems = Vec::new();
        if chains.iter().any(|(chain, _)| is_of_iptables(chain)) {
            problems.extend(change_iptables(&["iptables-nft", "iptables"], close_filter).err());
        }
        if has_legacy_rules() {
            problems.extend(change_iptables(&["iptables-legacy", "iptables"], close_filter).err());
        }
        if chains.iter().any(|(chain, _)| is_of_firewalld(chain)) {
            for link in link_patterns() {
                // Fails if the link isn't in the zone.
                let _ = run(
                    "firewall-cmd",
                    &[ZONE, &format!("--remove-interface={link}")],
                );
            }
        }
        match problems.is_empty() {
            true => Ok(()),
            false => Err(Error::Firewall(Message::all(problems).to_string())),
        }
    })
}

fn is_of_iptables(chain: &ForeignChain) -> bool {
    chain.table == "ip filter" && chain.name == "FORWARD"
}

fn is_of_firewalld(chain: &ForeignChain) -> bool {
    chain.table == "inet firewalld"
}

/// Returns true if the kernel has rules of the older iptables, which `nft` doesn't list.
fn has_legacy_rules() -> bool {
    let tables = fs::read_to_string("/proc/thread-self/net/ip_tables_names").unwrap_or_default();
    tables.lines().any(|table| table == "filter")
}

/// Lists the chains of other programs that see forwarded IPv4 packets, and if their policy is to drop them.
fn forward_chains() -> Vec<(ForeignChain, bool)> {
    let listing = run("nft", &["-j", "list", "chains"]).unwrap_or_default();
    let listing: Value = serde_json::from_str(&listing).unwrap_or_default();
    let objects = listing.get("nftables").and_then(Value::as_array);
    let chains = objects.into_iter().flatten();
    let chains = chains.filter_map(|object| object.get("chain"));
    let found = chains.filter_map(|chain| {
        let text = |key| chain.get(key).and_then(Value::as_str);
        let (family, table) = (text("family")?, text("table")?);
        let is_own = [TABLE, INGRESS_TABLE, LOCAL_TABLE, FORWARDING_TABLE].contains(&table);
        let is_seen = text("hook") == Some("forward") && ["ip", "inet"].contains(&family);
        (is_seen && !is_own).then(|| {
            let name = text("name").unwrap_or_default().to_owned();
            let table = format!("{family} {table}");
            (ForeignChain { table, name }, text("policy") == Some("drop"))
        })
    });
    found.collect()
}

/// Returns true if the chain names the overlay's links, as the warning about it asks for.
fn accepts_containers(chain: &ForeignChain) -> bool {
    let mut args = vec!["list", "chain"];
    args.extend(chain.table.split(' '));
    args.push(&chain.name);
    let [links, _] = link_patterns();
    run("nft", &args).is_ok_and(|rules| rules.contains(links.trim_end_matches('+')))
}

/// Changes the table `filter` with the first of `programs` that this host has.
fn change_iptables(
    programs: &[&str],
    changes: impl Fn(&str) -> std::result::Result<Vec<String>, Message>,
) -> std::result::Result<(), Message> {
    let listed = programs.iter().find_map(|program| {
        let listing = run(program, &["-w", "5", "-S"]).ok()?;
        Some((program, listing))
    });
    let Some((program, listing)) = listed else {
        return Err(message!(
            "the firewall may drop containers' packets, but {} can't be run", programs.join(" and ");
            "install the iptables package"
        ));
    };
    for change in changes(&listing)? {
        let mut args = vec!["-w", "5"];
        args.extend(change.split(' '));
        run(program, &args).map_err(|error| {
            format!(
                "the firewall may drop containers' packets: `{program} {change}` failed: {error}"
            )
        })?;
    }
    Ok(())
}

fn open_filter(listing: &str) -> std::result::Result<Vec<String>, Message> {
    match examine_filter(listing) {
        Filter::Accepts(changes) => Ok(changes),
        Filter::Drops => Err(dropping_filter()),
    }
}

fn close_filter(listing: &str) -> std::result::Result<Vec<String>, Message> {
    Ok(removal_changes(listing))
}

/// Adds containers' links to the zone. Packets of the link between the nodes are translated, which firewalld accepts.
fn open_firewalld() -> std::result::Result<(), Message> {
    let [link, _] = link_patterns();
    if run(
        "firewall-cmd",
        &[ZONE, &format!("--query-interface={link}")],
    )
    .is_ok()
    {
        return Ok(());
    }
    let add = format!("--add-interface={link}");
    let added = run("firewall-cmd", &[ZONE, &add]);
    added.map(drop).map_err(|error| {
        message!(
            "firewalld may drop containers' packets: `firewall-cmd {ZONE} {add}` failed: {error}"
        )
    })
}

/// Runs a program and returns its output, or its error message.
fn run(program: &str, args: &[&str]) -> std::result::Result<String, String> {
    let output = Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .output();
    let output = output.map_err(|error| error.to_string())?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
    }
}
