//! Clients on the machine, which write to both stores and request the web service throughout a run.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Read, Write},
    mem,
    net::{Ipv4Addr, SocketAddr, TcpStream},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};

use super::{
    postgres,
    stack::{Store, WEB, WEB_HOST},
};

const PAUSE: Duration = Duration::from_millis(200);
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// Longer than the time for which a route holds a request.
const RESPONSE_LIMIT: Duration = Duration::from_secs(35);
const WRITE_LIMIT: Duration = Duration::from_secs(5);
const TABLE: &str = "create table if not exists writes (id bigint primary key)";

/// A write that the database has confirmed.
#[derive(Clone, Debug)]
pub struct Commit {
    pub id: u64,
    pub sent_ms: i64,
    pub confirmed_ms: i64,
    /// Number and sum of all rows after it.
    pub reply: String,
}

/// Observations of one client. Times are milliseconds since the epoch; all nodes have the machine's clock.
#[derive(Default)]
pub struct Record {
    /// Time of each response, by the id of its request.
    pub acknowledged: BTreeMap<u64, i64>,
    /// All commits, also those that a restore has undone.
    pub ledger: Vec<Commit>,
    /// Beginning of the last request that has succeeded.
    pub served_at_ms: i64,
    /// Number of requests that have failed in the current step.
    pub failed: u64,
    sent: u64,
}

/// The clients by the name of their service. Their threads end after the drop.
pub struct Clients(BTreeMap<String, Arc<Mutex<Record>>>);

impl Clients {
    /// Starts the clients. Each turns to the next address after a failure.
    pub fn start(addresses: &[Ipv4Addr]) -> Self {
        let mut records =
            BTreeMap::from([(WEB.into(), spawn(addresses, |at, _| get(at).map(|()| None)))]);
        for store in Store::ALL {
            let request = move |at, id| write(store, (at, store.port()).into(), id);
            records.insert(store.name(), spawn(addresses, request));
        }
        Self(records)
    }

    pub fn services(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    pub fn record(&self, service: &str) -> MutexGuard<'_, Record> {
        lock(&self.0[service])
    }

    /// Returns a text with the numbers of requests since the last call.
    pub fn take_counts(&self) -> String {
        let counts = self.0.iter().map(|(service, record)| {
            let mut record = lock(record);
            let (failed, sent) = (mem::take(&mut record.failed), mem::take(&mut record.sent));
            format!("{service} {failed}/{sent}")
        });
        format!("failed requests: {}", Vec::from_iter(counts).join(", "))
    }
}

pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn lock(record: &Mutex<Record>) -> MutexGuard<'_, Record> {
    record.lock().unwrap_or_else(PoisonError::into_inner)
}

fn spawn(
    addresses: &[Ipv4Addr],
    request: impl Fn(Ipv4Addr, u64) -> Result<Option<String>> + Send + 'static,
) -> Arc<Mutex<Record>> {
    let record = Arc::<Mutex<Record>>::default();
    let (shared, mut addresses) = (Arc::downgrade(&record), addresses.to_vec());
    thread::spawn(move || {
        for id in 0.. {
            let Some(record) = shared.upgrade() else {
                return;
            };
            let sent_at_ms = now_ms();
            let (result, confirmed_ms) = (request(addresses[0], id), now_ms());
            let mut record = lock(&record);
            record.sent += 1;
            if let Ok(reply) = result {
                record.ledger.extend(reply.map(|reply| Commit {
                    id,
                    sent_ms: sent_at_ms,
                    confirmed_ms,
                    reply,
                }));
                record.acknowledged.insert(id, now_ms());
                record.served_at_ms = sent_at_ms;
            } else {
                record.failed += 1;
                addresses.rotate_left(1);
            }
            drop(record);
            thread::sleep(PAUSE);
        }
    });
    record
}

fn connect(address: SocketAddr, limit: Duration) -> Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, CONNECT_LIMIT)?;
    stream.set_read_timeout(Some(limit))?;
    Ok(stream)
}

/// Sends a request, and reads until the server closes the connection.
fn ask(mut stream: TcpStream, request: &str) -> Result<String> {
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

fn get(address: Ipv4Addr) -> Result<()> {
    let request = format!("GET / HTTP/1.1\r\nHost: {WEB_HOST}\r\nConnection: close\r\n\r\n");
    let response = ask(connect((address, 80).into(), RESPONSE_LIMIT)?, &request)?;
    ensure!(response.starts_with("HTTP/1.1 200"), "{response}");
    Ok(())
}

fn write(store: Store, address: SocketAddr, id: u64) -> Result<Option<String>> {
    let stream = connect(address, WRITE_LIMIT)?;
    if store == Store::Db {
        let sql = format!(
            "{TABLE}; insert into writes values ({id}) on conflict do nothing; select count(*) || ' ' || sum(id) from writes"
        );
        return Ok(postgres::query(stream, &sql)?.pop());
    }
    ensure!(ask(stream, &format!("{id}\n"))? == "end");
    Ok(None)
}

/// Returns the ids of all writes that a store has.
pub fn read(store: Store, address: SocketAddr) -> Result<BTreeSet<u64>> {
    let stream = connect(address, WRITE_LIMIT)?;
    let ids = match store {
        Store::Db => postgres::query(stream, &format!("{TABLE}; select id from writes"))?.join(" "),
        Store::Ledger => {
            let response = ask(stream, "\n")?;
            let ids = response.strip_suffix("end");
            ids.context("the response is incomplete")?.to_owned()
        }
    };
    ids.split_whitespace().map(|id| Ok(id.parse()?)).collect()
}
