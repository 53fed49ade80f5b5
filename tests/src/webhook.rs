//! A webhook on the machine's address in a lab. The first part of a request's path chooses the response.

use crate::shell::LIMIT;
use crate::{Lab, wait_for};
use anyhow::{Context, Result};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

/// Last part of each URL.
pub const SECRET: &str = "correct-horse";

#[derive(Debug, Clone)]
pub struct Request {
    /// Request line and headers, in lower case.
    pub head: String,
    pub body: String,
    name: String,
}

#[derive(Default)]
struct Shared {
    requests: Mutex<Vec<Request>>,
    is_closed: AtomicBool,
}

pub struct Webhook {
    addr: SocketAddr,
    shared: Arc<Shared>,
}

impl Webhook {
    pub fn start(lab: &Lab) -> Result<Self> {
        let listener = TcpListener::bind((lab.host_address()?, 0))?;
        let (addr, shared) = (listener.local_addr()?, Arc::<Shared>::default());
        let own = shared.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if own.is_closed.load(Ordering::Relaxed) {
                    return;
                }
                let own = own.clone();
                thread::spawn(move || answer(stream, &own));
            }
        });
        Ok(Self { addr, shared })
    }

    /// Returns a URL. `mute` never answers, `moved` redirects, and `busy` refuses its first request.
    pub fn url(&self, name: &str) -> String {
        format!("http://{}/{name}/{SECRET}", self.addr)
    }

    pub fn requests(&self, name: &str) -> Vec<Request> {
        let all = self.shared.requests.lock().unwrap();
        all.iter().filter(|r| r.name == name).cloned().collect()
    }

    /// Waits for the request with this number, from 1.
    pub fn request(&self, name: &str, number: usize) -> Result<Request> {
        wait_for(format!("{name} has {number} requests"), LIMIT, || {
            Ok(self.requests(name).len() >= number)
        })?;
        Ok(self.requests(name).swap_remove(number - 1))
    }

    /// Waits for a message in JSON, and returns its status and the kinds and names of its findings as one line.
    pub fn summary(&self, name: &str, number: usize) -> Result<String> {
        summary(&self.request(name, number)?)
    }
}

pub fn summary(request: &Request) -> Result<String> {
    let body: Value = serde_json::from_str(&request.body)?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut words = vec![text(&body["status"])];
    for found in body["findings"].as_array().context("no findings")? {
        let (kind, name) = (text(&found["kind"]), text(&found["object"]["name"]));
        words.push(match found["caused_by"].as_str() {
            Some(node) => format!("{kind}:{name}<{node}"),
            None => format!("{kind}:{name}"),
        });
    }
    // The order of the effects follows from random ids.
    words.sort_by_key(|word| word.contains('<').then(|| word.clone()));
    Ok(words.join(" "))
}

impl Drop for Webhook {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::Relaxed);
        // Wakes the listener's thread.
        let _ = TcpStream::connect(self.addr);
    }
}

fn answer(stream: TcpStream, shared: &Shared) -> Result<()> {
    stream.set_read_timeout(Some(LIMIT))?;
    let mut reader = BufReader::new(&stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        anyhow::ensure!(reader.read_line(&mut head)? > 0, "no request");
    }
    let head = head.to_lowercase();
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let name = head.split('/').nth(1).context("no path")?.to_owned();
    let mut requests = shared.requests.lock().unwrap();
    let is_first = requests.iter().all(|request| request.name != name);
    let response = match name.as_str() {
        "mute" => None,
        "moved" => Some("307 Temporary Redirect\r\nlocation: /elsewhere/"),
        "busy" if is_first => Some("429 Too Many Requests\r\nretry-after: 2"),
        _ => Some("200 OK"),
    };
    let body = String::from_utf8(body)?;
    requests.push(Request { head, body, name });
    drop(requests);
    match response {
        Some(start) => write!(
            &stream,
            "HTTP/1.1 {start}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
        )?,
        None => drop(reader.read_to_end(&mut Vec::new())?),
    }
    Ok(())
}
