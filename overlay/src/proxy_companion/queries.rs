//! The daemon's questions to the proxy: one JSON query and its answer per connection.

use proxy::{Metrics, Problem, Proxy, Record, Symptom};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    sync::watch,
    time::{sleep, timeout},
};

/// Time that a task gets to answer its requests, between leaving the routes and its stop signal.
const FINISH_MAX: Duration = Duration::from_secs(5);
/// Longest wait for an answer, besides [`FINISH_MAX`].
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const MESSAGE_BYTES_MAX: u64 = 32 << 20;
/// Pause after the process has run out of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, Serialize, Deserialize)]
enum Query {
    Status,
    Metrics,
    FailingRoutes,
    Records {
        after: u64,
    },
    /// Like `Status`, once the tasks that have left the routes have answered their requests.
    Finish,
    /// Like `Status`, once a back end has left the routes and has answered its requests, or after the limit.
    FinishBackend {
        id: String,
        limit: Duration,
    },
    /// Like `Status`. Reports that a back end gets its stop signal.
    NoteStop {
        id: String,
    },
}

/// Properties of the table that the proxy serves.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyStatus {
    /// Entries that it can't serve.
    pub problems: Vec<Problem>,
    /// Tokens of the challenges that it answers.
    pub challenges: Vec<String>,
}

/// Asks the node's proxy. Each call fails if none runs.
#[derive(Debug, Clone)]
pub struct ProxyClient {
    path: PathBuf,
}

impl ProxyClient {
    pub(crate) fn new(run_dir: &Path) -> Self {
        let path = super::folder(run_dir).join("queries.sock");
        Self { path }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the time at which the proxy began to keep records.
    #[must_use]
    pub fn started_at(&self) -> Option<std::time::SystemTime> {
        self.path.metadata().ok()?.modified().ok()
    }

    /// Returns the properties of the current table.
    ///
    /// # Errors
    /// If no proxy answers.
    pub async fn status(&self) -> io::Result<ProxyStatus> {
        self.ask(Query::Status, ANSWER_TIMEOUT).await
    }

    /// Returns the counters.
    ///
    /// # Errors
    /// If no proxy answers.
    pub async fn metrics(&self) -> io::Result<Metrics> {
        self.ask(Query::Metrics, ANSWER_TIMEOUT).await
    }

    /// Returns the kept records above a number; all of them if the number is that of an earlier process.
    ///
    /// # Errors
    /// If no proxy answers.
    pub async fn records(&self, after: u64) -> io::Result<Vec<Record>> {
        self.ask(Query::Records { after }, ANSWER_TIMEOUT).await
    }

    /// Returns the URLs of the routes whose requests keep failing.
    pub(crate) async fn failing_routes(&self) -> io::Result<Vec<(String, Symptom)>> {
        self.ask(Query::FailingRoutes, ANSWER_TIMEOUT).await
    }

    /// Like [`Self::status`], once the tasks that have left the routes have answered their requests.
    pub(crate) async fn finish(&self) -> io::Result<ProxyStatus> {
        self.ask(Query::Finish, FINISH_MAX + ANSWER_TIMEOUT).await
    }

    /// Waits until a back end has left the routes and has answered its requests, for at most `limit`.
    ///
    /// # Errors
    /// If no proxy answers.
    pub async fn finish_backend(&self, id: String, limit: Duration) -> io::Result<ProxyStatus> {
        let query = Query::FinishBackend { id, limit };
        self.ask(query, limit + ANSWER_TIMEOUT).await
    }

    /// Reports that a back end gets its stop signal, so that the proxy closes its endless responses.
    ///
    /// # Errors
    /// If no proxy answers.
    pub async fn note_stop(&self, id: String) -> io::Result<ProxyStatus> {
        self.ask(Query::NoteStop { id }, ANSWER_TIMEOUT).await
    }

    async fn ask<T: DeserializeOwned>(&self, query: Query, limit: Duration) -> io::Result<T> {
        let asked = async {
            let mut stream = UnixStream::connect(&self.path).await?;
            send(&mut stream, &query).await?;
            receive(&mut stream).await
        };
        timeout(limit, asked).await?
    }
}

/// Answers queries until it is dropped.
pub(super) async fn serve(
    listener: UnixListener,
    proxy: Proxy,
    status: watch::Receiver<ProxyStatus>,
) {
    loop {
        match listener.accept().await {
            // The daemon notices a failure by the missing answer.
            Ok((stream, _)) => drop(support::task::spawn(answer(
                stream,
                proxy.clone(),
                status.clone(),
            ))),
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
}

async fn answer(
    mut stream: UnixStream,
    proxy: Proxy,
    status: watch::Receiver<ProxyStatus>,
) -> io::Result<()> {
    match receive(&mut stream).await? {
        Query::Metrics => return send(&mut stream, &proxy.metrics()).await,
        Query::FailingRoutes => return send(&mut stream, &proxy.failing_routes().await).await,
        Query::Records { after } => {
            // Visitors would wait if a thread that serves them encoded thousands of records.
            let encode = move || serde_json::to_vec(&records_after(&proxy, after));
            let encoded = support::task::spawn_blocking(encode).await??;
            return send_bytes(&mut stream, &encoded).await;
        }
        Query::Finish => proxy.finish_retired(FINISH_MAX).await,
        Query::FinishBackend { id, limit } => {
            let _ = timeout(limit, proxy.finish_backend(&id)).await;
        }
        Query::NoteStop { id } => proxy.note_stop(&id),
        Query::Status => {}
    }
    let status = status.borrow().clone();
    send(&mut stream, &status).await
}

/// Returns the answer for [`ProxyClient::records`].
fn records_after(proxy: &Proxy, after: u64) -> Vec<Record> {
    let mut records = proxy.records(after.saturating_sub(1));
    if records.is_empty() {
        return proxy.records(0);
    }
    records.retain(|record| record.number > after);
    records
}

async fn send(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    send_bytes(stream, &serde_json::to_vec(message)?).await
}

async fn send_bytes(stream: &mut UnixStream, message: &[u8]) -> io::Result<()> {
    stream.write_all(message).await?;
    stream.shutdown().await
}

async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream
        .take(MESSAGE_BYTES_MAX)
        .read_to_end(&mut bytes)
        .await?;
    Ok(serde_json::from_slice(&bytes)?)
}
