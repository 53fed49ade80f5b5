//! Counts the requests that fail while a routed service, its certificate and the daemons change.

use std::{path::Path, time::Duration};

use anyhow::{Result, ensure};

use super::is_trial;
use super::site::{Site, URL};
use crate::{NODES, figure::Figure};
use cluster_tests::web::Load;

const REQUESTS: u64 = 100_000;
/// Least number of times that all changes are made.
const ROUNDS: u32 = 3;
/// Pause after each response, which leaves processor time for the changes.
const PAUSE: Duration = Duration::from_millis(1);

/// Sends POSTs, which the proxy may not repeat, to all nodes over HTTP/1.1 and HTTP/2.
pub fn failed_requests(bin_dir: &Path) -> Result<Vec<Figure>> {
    let (requests, rounds_min) = if is_trial() {
        (1000, 1)
    } else {
        (REQUESTS, ROUNDS)
    };
    let site = Site::up(bin_dir, NODES)?;
    site.deploy(1, 1, "0")?;
    let mut clients = Vec::new();
    for node in 1..=NODES {
        let client = site.client(node)?;
        client.wait_for(URL, 200)?;
        clients.extend([client.clone(), client.http2()]);
    }
    let load = Load::start(clients, "POST", URL, PAUSE);
    let mut rounds = 0;
    while rounds < rounds_min || load.sent() < requests {
        rounds += 1;
        // The update of a single replica, and then that of three.
        site.deploy(1, 1, &format!("{rounds}a"))?;
        site.deploy(1, 3, &format!("{rounds}a"))?;
        site.renew()?;
        site.deploy(1, 3, &format!("{rounds}b"))?;
        for node in site.lab.nodes() {
            match rounds % 2 {
                0 => node.kill()?,
                _ => node.stop()?,
            }
            load.advance(100)?;
            node.start()?;
            site.lab.wait_ready()?;
        }
        site.deploy(1, 1, &format!("{rounds}b"))?;
    }
    let outcome = load.stop();
    let seen = u32::try_from(outcome.certificates.len())?;
    ensure!(seen > rounds, "{seen} certificates in {rounds} rounds");
    for failure in outcome.failures.iter().take(5) {
        eprintln!("{failure}");
    }
    let figures = [
        ("sent", "requests", u32::try_from(outcome.sent)?),
        ("failed", "requests", u32::try_from(outcome.failures.len())?),
        ("rounds", "rounds", rounds),
    ];
    let figure = |(name, unit, value): (&str, &'static str, u32)| {
        let row = format!("route-requests-{name}");
        Figure::of(&row, "ours", unit, &[f64::from(value)])
    };
    Ok(figures.into_iter().filter_map(figure).collect())
}
