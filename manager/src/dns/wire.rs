//! Messages to name servers, over TCP.

use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::time::timeout;

pub(super) const PORT: u16 = 53;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn name(text: &str) -> Result<Name, String> {
    Name::from_labels(text.split('.').map(str::as_bytes))
        .map_err(|error| format!("{text}: {error}"))
}

/// Returns a name in lower case and without its trailing dot.
pub(super) fn text(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_ascii_lowercase()
}

pub(super) fn question(text: &str, kind: RecordType) -> Result<Message, String> {
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(name(text)?, kind));
    Ok(message)
}

/// Sends a message, and returns the answer with its bytes.
pub(super) async fn exchange(
    server: impl ToSocketAddrs,
    message: &Message,
) -> io::Result<(Message, Vec<u8>)> {
    let bytes = message.to_vec().map_err(io::Error::other)?;
    let len = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    let exchanged = timeout(ANSWER_TIMEOUT, async {
        let mut stream = TcpStream::connect(server).await?;
        stream
            .write_all(&[&len.to_be_bytes(), &*bytes].concat())
            .await?;
        let mut answer = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut answer).await?;
        Ok((
            Message::from_vec(&answer).map_err(io::Error::other)?,
            answer,
        ))
    });
    exchanged.await?
}

/// Returns this machine's resolvers.
pub(super) async fn resolvers() -> Vec<SocketAddr> {
    let text = tokio::fs::read_to_string("/etc/resolv.conf")
        .await
        .unwrap_or_default();
    let named = text
        .lines()
        .filter_map(|line| line.strip_prefix("nameserver"));
    let addresses = named.filter_map(|rest| rest.trim().parse::<IpAddr>().ok());
    addresses.map(|address| (address, PORT).into()).collect()
}
