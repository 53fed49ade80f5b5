//! The habits of S3 servers and of networks, played by a mock in front of a real server.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, ensure};
use md5::{Digest, Md5};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use repository::*;

use crate::s3::{self, S3Server};
use crate::support::*;

enum Answer {
    Forward,
    /// A status with its headers, and a body.
    Refuse(&'static str, &'static str),
    Disconnect,
    /// Forwards the request, and sends the end of the response byte by byte, one each second.
    Trickle(usize),
}

struct Mock {
    address: SocketAddr,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Mock {
    /// Puts itself between the fixture and its server. `decide` gets the head and the body.
    fn start(
        fixture: &mut Fixture,
        decide: impl Fn(&str, &[u8]) -> Answer + Send + 'static,
    ) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        let location = &mut fixture.access.location;
        let server = location.split('/').nth(2).expect("a URL").to_owned();
        *location = location.replace(&server, &address.to_string());
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = Some(thread::spawn(move || {
            let clients = listener.incoming().flatten();
            for client in clients.take_while(|_| !stopped.load(Ordering::SeqCst)) {
                let _ = serve(client, &server, &decide);
            }
        }));
        Ok(Self {
            address,
            stop,
            thread,
        })
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        let _ = TcpStream::connect(self.address);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    (head.lines()).find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn serve(
    mut client: TcpStream,
    server: &str,
    decide: impl Fn(&str, &[u8]) -> Answer,
) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(&client), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let length = header(&head, "content-length").and_then(|text| text.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let slow_bytes = match decide(&head, &body) {
        Answer::Forward => 0,
        Answer::Trickle(bytes) => bytes,
        Answer::Disconnect => return Ok(()),
        Answer::Refuse(status, body) => {
            return write!(
                client,
                "HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{body}"
            );
        }
    };
    let (mut server, mut response) = (TcpStream::connect(server)?, Vec::new());
    write!(server, "{}\r\nConnection: close\r\n\r\n", head.trim_end())?;
    server.write_all(&body)?;
    server.read_to_end(&mut response)?;
    let (fast, slow) = response.split_at(response.len() - slow_bytes);
    client.write_all(fast)?;
    slow.iter().try_for_each(|&byte| {
        thread::sleep(Duration::from_secs(1));
        client.write_all(&[byte])
    })
}

fn on_s3() -> Result<Fixture> {
    Fixture::new(Some(S3Server::on_loopback()?))
}

#[test]
fn each_upload_has_the_checksum_that_object_lock_demands() -> Result<()> {
    let mut fixture = on_s3()?;
    let _mock = Mock::start(&mut fixture, |head, body| {
        let digest = data_encoding::BASE64.encode(&Md5::digest(body));
        match head.starts_with("PUT") && header(head, "content-md5") != Some(&digest) {
            true => Answer::Refuse("400 No", "<Code>InvalidRequest</Code>"),
            false => Answer::Forward,
        }
    })?;
    fs::write(fixture.source.join("file"), random(200_000))?;
    fixture.run(fixture.backup())?;
    Ok(())
}

#[test]
fn a_late_failure_is_retried_and_a_slow_transfer_is_awaited() -> Result<()> {
    let mut fixture = on_s3()?;
    let [has_failed, has_trickled] = [(); 2].map(|()| AtomicBool::new(false));
    let _mock = Mock::start(&mut fixture, move |_, _| {
        if !has_failed.swap(true, Ordering::SeqCst) {
            // Longer than the time for the retries of a first request.
            thread::sleep(Duration::from_secs(3));
            return Answer::Disconnect;
        }
        // Longer than the request may be silent. It has no second chance, because its retry time is over.
        match has_trickled.swap(true, Ordering::SeqCst) {
            false => Answer::Trickle(32),
            true => Answer::Forward,
        }
    })?;
    fixture.run(Open { create: false })?;
    Ok(())
}

#[test]
fn the_region_that_the_server_names_is_used() -> Result<()> {
    let fixture = &mut on_s3()?;
    assert_eq!(fixture.run(Open { create: false })?.region, "");
    let direct = fixture.access.clone();
    for (status, body) in [
        ("301 Moved\r\nx-amz-bucket-region: fr-par", ""),
        (
            "400 No",
            "<Code>AuthorizationHeaderMalformed</Code><Region>fr-par</Region>",
        ),
    ] {
        fixture.access = direct.clone();
        let _mock = Mock::start(fixture, move |head, _| match head.contains("/fr-par/s3/") {
            true => Answer::Forward,
            false => Answer::Refuse(status, body),
        })?;
        assert_eq!(fixture.run(Open { create: false })?.region, "fr-par");
        fixture.run(fixture.backup())?;
    }
    Ok(())
}

#[test]
fn a_failure_of_the_storage_removes_no_snapshot() -> Result<()> {
    let mut fixture = on_s3()?;
    let saved = fixture.run(fixture.backup())?.snapshot;
    let direct = fixture.access.clone();
    for folder in ["/data/", "/index/", "/snapshots/"] {
        let _mock = Mock::start(&mut fixture, move |head, _| {
            match head.starts_with("GET") && head.contains(folder) {
                true => Answer::Refuse("403 No", ""),
                false => Answer::Forward,
            }
        })?;
        let request = Prune {
            remove: Vec::new(),
            remove_damaged: true,
        };
        assert_fails(fixture.run(request), ErrorKind::Denied, "denies access");
        fixture.access = direct.clone();
    }
    fixture.restore(&saved.id, "/volumes/db")?;
    Ok(())
}

#[test]
fn a_bucket_is_reached_through_the_proxy_of_the_environment() -> Result<()> {
    const INNER: &str = "TEST_BEHIND_PROXY";
    let mut fixture = Fixture::empty(None)?;
    if std::env::var_os(INNER).is_some() {
        fixture.access.location = format!("s3:http://s3.invalid/{}", s3::BUCKET);
        ensure!(fixture.run(Open { create: true })?.created);
        return Ok(());
    }
    let server = S3Server::on_loopback()?;
    fixture.access.location = server.location("");
    let proxy = Mock::start(&mut fixture, |_, _| Answer::Forward)?;
    let output = Command::new(std::env::current_exe()?)
        .args([
            "--exact",
            thread::current().name().expect("the test's name"),
        ])
        .env_clear()
        .env(INNER, "1")
        .env("http_proxy", format!("http://{}", proxy.address))
        .output()?;
    assert!(server.folder("config").exists(), "{output:?}");
    Ok(())
}

#[test]
fn a_trusted_certificate_may_be_marked_as_a_ca() -> Result<()> {
    let create = |name: &str, last_year, is_trusted: bool| -> Result<_> {
        let mut params = CertificateParams::new([name.to_owned()])?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(last_year, 1, 1);
        let (dir, pair) = (tempfile::tempdir()?, KeyPair::generate()?);
        let own = params.self_signed(&pair)?.pem();
        let other = params.self_signed(&KeyPair::generate()?)?.pem();
        let [cert, key] = ["cert", "key"].map(|name| format!("{}/{name}", dir.path().display()));
        fs::write(&cert, &own)?;
        fs::write(&key, pair.serialize_pem())?;
        let server = S3Server::listen(Ipv4Addr::LOCALHOST, &["--cert", &cert, "--key", &key])?;
        let mut fixture = Fixture::empty(Some(server))?;
        fixture.access.ca = if is_trusted { own } else { other };
        Ok(fixture.run(Open { create: true }))
    };
    create("127.0.0.1", 4000, true)??;
    assert_fails(
        create("127.0.0.1", 2000, true)?,
        ErrorKind::Unreachable,
        "expired",
    );
    assert_fails(
        create("other.test", 4000, true)?,
        ErrorKind::Unreachable,
        "not valid for name",
    );
    assert_fails(
        create("127.0.0.1", 4000, false)?,
        ErrorKind::Unreachable,
        "certificate",
    );
    Ok(())
}
