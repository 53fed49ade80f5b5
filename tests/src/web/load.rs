//! Clients that repeat one request and count its failures. They never retry.

use super::{Client, Connection, Response, WAIT_LIMIT};
use crate::wait_for;
use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// A client replaces its connection after this number of requests, so that accepts and handshakes are tested too.
const REQUESTS_PER_CONNECTION: u64 = 20;

/// Result of all clients.
#[derive(Debug, Default)]
pub struct Outcome {
    pub sent: u64,
    /// One text for each request whose status was not 200.
    pub failures: Vec<String>,
    /// The different certificates that the clients have received, in DER.
    pub certificates: BTreeSet<Vec<u8>>,
}

impl Outcome {
    /// Fails if a request has failed.
    pub fn check(&self) -> Result<()> {
        let (failed, sent) = (self.failures.len(), self.sent);
        let first = self.failures[..failed.min(10)].join("\n");
        ensure!(failed == 0, "{failed} of {sent} requests failed:\n{first}");
        Ok(())
    }
}

/// Running clients, one thread each. They stop when this is dropped.
pub struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<(Arc<AtomicU64>, JoinHandle<Outcome>)>,
}

impl Load {
    /// Starts the clients. Each waits for `pause` after a response. A POST has a body that no other request has.
    pub fn start(
        clients: impl IntoIterator<Item = Client>,
        method: &'static str,
        url: &str,
        pause: Duration,
    ) -> Self {
        let stop = Arc::<AtomicBool>::default();
        let start = |(number, client): (usize, Client)| {
            let counter = Arc::<AtomicU64>::default();
            let (stop, sent, url) = (stop.clone(), counter.clone(), url.to_owned());
            let thread = thread::spawn(move || {
                let (mut outcome, mut kept) = (Outcome::default(), None);
                while !stop.load(Relaxed) {
                    let body = match method {
                        "POST" => format!("{number}-{}", outcome.sent),
                        _ => String::new(),
                    };
                    match send(&client, &mut kept, method, &url, &body) {
                        Ok(response) => drop(outcome.certificates.insert(response.certificate)),
                        Err(error) => {
                            let (node, now) = (client.address, jiff::Timestamp::now());
                            outcome.failures.push(format!("{node} at {now}: {error:#}"));
                        }
                    }
                    outcome.sent += 1;
                    sent.store(outcome.sent, Relaxed);
                    if outcome.sent.is_multiple_of(REQUESTS_PER_CONNECTION) {
                        kept = None;
                    }
                    thread::sleep(pause);
                }
                outcome
            });
            (counter, thread)
        };
        let clients = clients.into_iter().enumerate().map(start).collect();
        Self { stop, clients }
    }

    fn counts(&self) -> impl Iterator<Item = u64> {
        self.clients.iter().map(|(sent, _)| sent.load(Relaxed))
    }

    /// Returns the number of requests so far.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.counts().sum()
    }

    /// Waits until each client has sent this number of further requests.
    pub fn advance(&self, requests: u64) -> Result<()> {
        let before: Vec<u64> = self.counts().collect();
        wait_for("the clients have sent more requests", WAIT_LIMIT, || {
            let mut pairs = self.counts().zip(&before);
            Ok(pairs.all(|(now, before)| now >= before + requests))
        })
    }

    /// Stops the clients after their current requests.
    ///
    /// # Panics
    /// If a client has panicked.
    #[must_use]
    pub fn stop(mut self) -> Outcome {
        self.stop.store(true, Relaxed);
        let mut all = Outcome::default();
        for (_, thread) in self.clients.drain(..) {
            let one = thread.join().expect("a client has panicked");
            all.sent += one.sent;
            all.failures.extend(one.failures);
            all.certificates.extend(one.certificates);
        }
        all
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
    }
}

/// Sends a request on the kept connection, or on a new one. Keeps the connection unless the server announces its end.
fn send(
    client: &Client,
    kept: &mut Option<Connection>,
    method: &str,
    url: &str,
    body: &str,
) -> Result<Response> {
    let mut connection = kept.take().map_or_else(|| client.connect(url), Ok)?;
    let response = connection.send(method, url, &[], body)?.with_status(200)?;
    if !response.header("connection").eq_ignore_ascii_case("close") {
        *kept = Some(connection);
    }
    Ok(response)
}
