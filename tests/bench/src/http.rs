//! A minimal HTTP client for dockerd's socket.

use std::{
    io::{Read, Write},
    os::unix::net::UnixStream,
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// Timeout of a request. `swarm init` takes long on a loaded machine.
const LIMIT: Duration = Duration::from_secs(60);

/// Sends a JSON request and returns the JSON response, or null if it is empty.
pub fn call(socket: &Path, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
    let raw = body.map(Value::to_string).unwrap_or_default();
    let response = send(socket, method, path, "application/json", raw.as_bytes())?;
    if response.trim().is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_str(&response)
        .with_context(|| format!("{method} {path} returned invalid JSON: {response}"))
}

/// Sends a request with any content type and returns the response's body.
pub fn send(socket: &Path, method: &str, path: &str, kind: &str, body: &[u8]) -> Result<String> {
    let mut stream = UnixStream::connect(socket)
        .with_context(|| format!("cannot connect to {}", socket.display()))?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.set_write_timeout(Some(LIMIT))?;
    // With HTTP 1.0, the response isn't chunked and ends with the connection.
    let head = format!(
        "{method} {path} HTTP/1.0\r\nHost: docker\r\nContent-Type: {kind}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes())?;
    stream.write_all(body)?;
    let mut bytes = Vec::new();
    stream
        .read_to_end(&mut bytes)
        .with_context(|| format!("{method} {path}"))?;
    parse(&String::from_utf8_lossy(&bytes)).with_context(|| format!("{method} {path}"))
}

fn parse(response: &str) -> Result<String> {
    let (head, body) = response
        .split_once("\r\n\r\n")
        .context("the response is incomplete")?;
    let status: u16 = head
        .split(' ')
        .nth(1)
        .and_then(|s| s.parse().ok())
        .context("the response has no status")?;
    if status >= 400 {
        bail!("{status}: {}", body.trim());
    }
    Ok(body.to_owned())
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn error_statuses_are_returned_as_errors() {
        assert_eq!(
            parse("HTTP/1.0 200 OK\r\nA: b\r\n\r\n{}").expect("fine"),
            "{}"
        );
        assert!(
            parse("HTTP/1.0 409 Conflict\r\n\r\nname in use")
                .expect_err("409")
                .to_string()
                .contains("in use")
        );
        parse("HTTP/1.0 200").expect_err("cut off");
    }
}
