//! A single request that tests a back end.

use super::tls;
use crate::limits::BUFFER_BYTES_MAX;
use http::Request;
use http::header::{LOCATION, SET_COOKIE};
use hyper::client::conn::http1::Builder;
use hyper_util::rt::TokioIo;
use std::{error::Error, net::TcpStream};
use tokio::io::{AsyncRead, AsyncWrite};

type ProbeResult = Result<ProbeResponse, Box<dyn Error + Send + Sync>>;

/// A GET request in HTTP/1.1, with the headers that the proxy would send.
#[derive(Debug, Clone, Copy)]
pub struct Probe<'a> {
    /// Path and query.
    pub path: &'a str,
    /// Host name of the route.
    pub host: &'a str,
    /// Prefix that the route removes from the paths of requests; may be empty.
    pub stripped_prefix: &'a str,
    /// Clients use HTTPS.
    pub is_https: bool,
    /// The back end speaks HTTPS.
    pub has_tls: bool,
}

/// The head of the response to a [`Probe`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbeResponse {
    pub status: u16,
    /// Value of the header `Location`.
    pub location: Option<String>,
    /// The response has a header `Set-Cookie`.
    pub sets_cookie: bool,
}

impl Probe<'_> {
    /// Sends the request, and returns the response without reading its body. The caller limits the time.
    ///
    /// # Errors
    /// If the connection fails, or the response is not HTTP.
    pub async fn send(self, stream: TcpStream) -> ProbeResult {
        stream.set_nonblocking(true)?;
        let stream = tokio::net::TcpStream::from_std(stream)?;
        if self.has_tls {
            let stream = tls::connect(stream, self.host, false).await?;
            self.exchange(stream).await
        } else {
            self.exchange(stream).await
        }
    }

    async fn exchange(self, stream: impl AsyncRead + AsyncWrite + Unpin) -> ProbeResult {
        let mut request = Request::get(self.path)
            .header("host", self.host)
            .header("user-agent", "clusterd-probe")
            .header("accept", "*/*")
            .header(
                "x-forwarded-proto",
                if self.is_https { "https" } else { "http" },
            );
        if !self.stripped_prefix.is_empty() {
            request = request.header("x-forwarded-prefix", self.stripped_prefix.as_bytes());
        }
        let request = request.body(String::new())?;
        let (mut sender, connection) = Builder::new()
            .title_case_headers(true)
            .max_buf_size(BUFFER_BYTES_MAX)
            .handshake(TokioIo::new(stream))
            .await?;
        let mut response = std::pin::pin!(sender.send_request(request));
        let response = tokio::select! {
            response = &mut response => response,
            _ = connection => response.await,
        }?;
        let location = response.headers().get(LOCATION);
        Ok(ProbeResponse {
            status: response.status().as_u16(),
            location: location.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()),
            sets_cookie: response.headers().contains_key(SET_COOKIE),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};

    #[tokio::test]
    async fn only_the_head_of_the_final_response_is_read() {
        let endless = format!("HTTP/1.1 200 OK\r\nA: {}", "a".repeat(2 * BUFFER_BYTES_MAX));
        for (response, status) in [
            ("HTTP/1.0 302 Found\r\n\r\n", Some(302)),
            (
                "HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 500 No\r\nContent-Length: 9\r\n\r\n",
                Some(500),
            ),
            ("SSH-2.0\r\n", None),
            (&endless, None),
        ] {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (mut accepted, response) = (listener.accept().unwrap().0, response.to_owned());
            let server = std::thread::spawn(move || {
                let lines = BufReader::new(&accepted).lines().map(Result::unwrap);
                let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                // The client may close the connection first.
                let _ = accepted.write_all(response.as_bytes());
                (head, accepted)
            });
            let probe = Probe {
                path: "/up?a",
                host: "a.test",
                stripped_prefix: "/app",
                is_https: true,
                has_tls: false,
            };
            let response = probe.send(stream).await.ok();
            assert_eq!(response.map(|response| response.status), status);
            let head = [
                "GET /up?a HTTP/1.1",
                "Host: a.test",
                "User-Agent: clusterd-probe",
                "Accept: */*",
                "X-Forwarded-Proto: https",
                "X-Forwarded-Prefix: /app",
            ];
            assert_eq!(server.join().unwrap().0, head);
        }
    }
}
