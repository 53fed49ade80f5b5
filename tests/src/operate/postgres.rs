//! A client for PostgreSQL's simple queries, on a server that asks for no password.

use std::{
    io::{BufReader, Read, Write},
    net::TcpStream,
};

use anyhow::{Context, Result, bail};

const PROTOCOL_3: [u8; 4] = [0, 3, 0, 0];

/// Runs `sql` as one transaction, and returns the only column of its rows once it has committed.
pub fn query(stream: TcpStream, sql: &str) -> Result<Vec<String>> {
    let mut stream = BufReader::new(stream);
    exchange(&mut stream, b"", &[&PROTOCOL_3, b"user\0postgres\0\0"])?;
    let rows = exchange(&mut stream, b"Q", &[sql.as_bytes(), b"\0"])?;
    // Without this message, the server logs each end of a connection.
    let _ = stream.get_mut().write_all(b"X\0\0\0\x04");
    Ok(rows)
}

/// Sends a message, and reads until the server is ready for the next one.
fn exchange(stream: &mut BufReader<TcpStream>, tag: &[u8], body: &[&[u8]]) -> Result<Vec<String>> {
    let body = body.concat();
    let length = u32::try_from(body.len() + 4)?.to_be_bytes();
    (stream.get_mut()).write_all(&[tag, &length, &body].concat())?;
    let mut rows = Vec::new();
    loop {
        let mut head = [0; 5];
        stream.read_exact(&mut head)?;
        let [tag, length @ ..] = head;
        let mut body = vec![0; u32::from_be_bytes(length).saturating_sub(4) as usize];
        stream.read_exact(&mut body)?;
        match tag {
            b'Z' => return Ok(rows),
            b'E' => bail!("{}", String::from_utf8_lossy(&body).replace('\0', " ")),
            // The number of columns and the length of the first one precede its text.
            b'D' => rows.push(str::from_utf8(body.get(6..).context("a short row")?)?.into()),
            _ => {}
        }
    }
}
