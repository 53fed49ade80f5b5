//! A TCP relay before a registry, which records requests and can break an upload.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// Size of a request at which the relay can break its connection.
const BREAK_BYTES: usize = 100_000;

/// Dropping it ends the relay.
pub struct Relay {
    pub host: String,
    state: Arc<State>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct State {
    requests: Mutex<Vec<String>>,
    breaks: AtomicUsize,
}

impl Relay {
    pub async fn start(server: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let state = Arc::<State>::default();
        let (shared, server) = (state.clone(), server.to_owned());
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(&server).await.unwrap();
                connections.spawn(forward(client, server, shared.clone()));
            }
        });
        Self { host, state, task }
    }

    /// Breaks the connections of this many large requests.
    pub fn break_uploads(&self, count: usize) {
        self.state.breaks.store(count, Ordering::Relaxed);
    }

    /// Returns method and path of the requests since the last call.
    pub fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state.requests.lock().unwrap())
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward(mut client: TcpStream, mut server: TcpStream, state: Arc<State>) {
    let ((mut requests, mut to_client), (mut responses, mut to_server)) =
        (client.split(), server.split());
    let upstream = async {
        let (mut buffer, mut bytes) = (vec![0; 16 << 10], 0);
        while let Ok(n @ 1..) = requests.read(&mut buffer).await {
            // A client waits for each response, so a request starts a read.
            let text = String::from_utf8_lossy(&buffer[..n]);
            if let Some((line, _)) = text.split_once(" HTTP/1.1\r\n") {
                state.requests.lock().unwrap().push(line.to_owned());
                bytes = 0;
            }
            bytes += n;
            let take_break = || {
                let less = |left: usize| left.checked_sub(1);
                let order = Ordering::Relaxed;
                state.breaks.try_update(order, order, less).is_ok()
            };
            if (bytes > BREAK_BYTES && take_break())
                || to_server.write_all(&buffer[..n]).await.is_err()
            {
                return;
            }
        }
    };
    tokio::select! {
        () = upstream => {}
        _ = tokio::io::copy(&mut responses, &mut to_client) => {}
    }
}
