//! Runs wrk and h2load, each with one thread and 64 requests in progress. A failed request fails the measurement.

use std::{process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::Target;
use super::site::{HOST, URL};
use crate::bench::net::in_network_of;
use crate::run;

const LIMIT: Duration = Duration::from_secs(60);
/// Script of wrk: connects to loopback whatever the name, and prints the result as JSON.
const SCRIPT: &str = r#"
function wrk.resolve(host, port) wrk.addrs = wrk.lookup("127.0.0.1", port) end
function done(summary, latency)
  local e = summary.errors
  print(string.format('{"requests": %d, "seconds": %f, "p99_ms": %f, "failed": %d}', summary.requests, summary.duration / 1e6,
    latency:percentile(99) / 1e3, e.connect + e.read + e.write + e.status + e.timeout))
end"#;

/// Result of wrk.
#[derive(Deserialize)]
pub(super) struct Http1 {
    pub requests: f64,
    pub seconds: f64,
    pub p99_ms: f64,
    failed: u64,
}

fn output(target: &Target, program: &str, arguments: &str) -> Result<String> {
    let url = URL.replace(HOST, &format!("{HOST}:{}", target.port));
    let mut command = Command::new(program);
    command.args(arguments.split(' ')).arg(url);
    in_network_of(&mut command, target.namespace)?;
    let done = run::with_timeout(&mut command, b"", LIMIT)?;
    Ok(done.checked()?.stdout)
}

/// Sends requests over 64 connections of HTTP/1.1.
pub(super) fn http1(target: &Target, seconds: u32) -> Result<Http1> {
    // wrk reads the script once for each thread and once for itself, so it can't be a pipe.
    let script = tempfile::NamedTempFile::new()?;
    std::fs::write(&script, SCRIPT)?;
    let arguments = format!("-t1 -c64 -d{seconds} -s {}", script.path().display());
    let text = output(target, "wrk", &arguments)?;
    let last = text.lines().last().unwrap_or_default();
    let result: Http1 = serde_json::from_str(last).with_context(|| text.clone())?;
    ensure!(result.failed == 0 && result.requests > 0.0, "{text}");
    Ok(result)
}

/// Returns the requests per second over 16 connections of HTTP/2 with 4 streams each.
pub(super) fn http2(target: &Target, seconds: u32) -> Result<f64> {
    let port = target.port;
    let arguments = format!("-t1 -c16 -m4 -D{seconds} --connect-to=127.0.0.1:{port}");
    let text = output(target, "h2load", &arguments)?;
    rate(&text).with_context(|| format!("h2load reports failures, or no rate:\n{text}"))
}

/// Returns the rate in the output of h2load, if all requests used HTTP/2 and have succeeded.
fn rate(text: &str) -> Option<f64> {
    let signs = [
        "Application protocol: h2",
        " 0 failed, 0 errored, 0 timeout",
        " 0 3xx, 0 4xx, 0 5xx",
    ];
    let (before, _) = text.split_once(" req/s")?;
    let rate = before.rsplit(' ').next()?.parse().ok()?;
    signs.iter().all(|sign| text.contains(sign)).then_some(rate)
}

#[cfg(test)]
mod tests {
    use super::rate;

    #[test]
    fn a_run_with_errors_has_no_rate() {
        let text = "Application protocol: h2
finished in 3.00s, 1234.50 req/s, 1.25MB/s
requests: 3703 total, 3767 started, 3703 done, 3703 succeeded, 0 failed, 0 errored, 0 timeout
status codes: 3703 2xx, 0 3xx, 0 4xx, 0 5xx";
        assert_eq!(rate(text), Some(1234.5));
        assert_eq!(rate(&text.replace("0 5xx", "10 5xx")), None);
        assert_eq!(rate(&text.replace(": h2", ": http/1.1")), None);
    }
}
