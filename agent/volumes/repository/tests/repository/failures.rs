//! Each failure names its cause, and leaves no snapshot.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt;

use anyhow::Result;
use repository::*;

use crate::s3::{self, S3Server};
use crate::support::*;

fn open(mut access: Access) -> Result<Opened, Error> {
    access.passphrase.0.push_str(PASSPHRASE);
    let request = Request::new(access, Open { create: true });
    block_on(run(PROGRAM, request, |_| {}))
}

#[test]
fn wrong_settings_are_named_and_change_nothing() -> Result<()> {
    let mut fixture = Fixture::new(Some(S3Server::on_loopback()?))?;
    let before = fixture.files("");
    let with = |change: fn(&mut Access)| {
        let mut access = fixture.access.clone();
        change(&mut access);
        open(access)
    };
    let wrong = with(|access| access.passphrase.0.push('!'));
    assert_fails(wrong, ErrorKind::WrongPassphrase, "wrong passphrase");
    let wrong = with(|access| access.secret_key.0.push('!'));
    assert_fails(wrong, ErrorKind::Denied, "check the access key");
    let wrong = with(|access| access.access_key.0.push('x'));
    assert_fails(wrong, ErrorKind::Denied, "check the access key");
    let wrong = with(|access| access.secret_key.0.clear());
    assert_fails(wrong, ErrorKind::Invalid, "needs an access key");
    let wrong = with(|access| access.location = access.location.replace(s3::BUCKET, "other"));
    assert_fails(wrong, ErrorKind::NoRepository, "no bucket other");
    let wrong = with(|access| access.location.push('x'));
    assert_fails(wrong, ErrorKind::NoRepository, "no repository at");
    let wrong = with(|access| access.id = "0".repeat(64));
    assert_fails(wrong, ErrorKind::NoRepository, "instead of 00000000");
    assert_eq!(fixture.files(""), before);
    fixture.server = None;
    assert_fails(open(fixture.access), ErrorKind::Unreachable, "can't reach");
    Ok(())
}

#[test]
fn a_temporary_error_is_retried_and_a_wrong_clock_is_named() -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut access = Fixture::empty(None)?.access;
    access.location = format!("s3:http://{}/bucket", listener.local_addr()?);
    std::thread::spawn(move || -> Result<()> {
        for (status, code) in [(503, "SlowDown"), (403, "RequestTimeTooSkewed")] {
            let (mut stream, _) = listener.accept()?;
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).for_each(drop);
            let body = format!("<Error><Code>{code}</Code></Error>");
            write!(
                stream,
                "HTTP/1.1 {status} No\r\nConnection: close\r\n\r\n{body}"
            )?;
        }
        Ok(())
    });
    assert_fails(open(access), ErrorKind::ClockSkew, "set the node's clock");
    Ok(())
}

#[test]
fn a_server_with_a_private_certificate_needs_its_ca() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let [cert, key] = ["cert", "key"].map(|name| format!("{}/{name}", dir.path().display()));
    fs::write(&cert, own.cert.pem())?;
    fs::write(&key, own.signing_key.serialize_pem())?;
    let server = S3Server::listen(Ipv4Addr::LOCALHOST, &["--cert", &cert, "--key", &key])?;
    let mut fixture = Fixture::empty(Some(server))?;
    let untrusted = open(fixture.access.clone());
    assert_fails(untrusted, ErrorKind::Unreachable, "give the server's CA");
    fixture.access.ca = own.cert.pem();
    assert!(open(fixture.access.clone())?.created);
    Ok(())
}

#[test]
fn a_vanished_folder_is_not_created_again() -> Result<()> {
    let fixture = Fixture::new(None)?;
    fs::remove_dir_all(&fixture.stored)?;
    assert_fails(
        fixture.run(fixture.backup()),
        ErrorKind::NoRepository,
        "mounted",
    );
    assert!(!fixture.stored.exists());
    fs::create_dir(&fixture.stored)?;
    assert_fails(
        open(fixture.access.clone()),
        ErrorKind::NoRepository,
        "mounted",
    );
    assert_eq!(fs::read_dir(&fixture.stored)?.count(), 0);
    Ok(())
}

#[test]
fn a_creation_is_resumed_but_never_made_over_data() -> Result<()> {
    let mut fixture = Fixture::new(None)?;
    fixture.access.id.clear();
    fs::remove_file(fixture.stored.join("config"))?;
    assert!(open(fixture.access.clone())?.created);
    assert_eq!(fixture.files("keys").len(), 1);
    fixture.run(fixture.backup())?;
    fs::remove_file(fixture.stored.join("config"))?;
    assert_fails(
        open(fixture.access.clone()),
        ErrorKind::Damaged,
        "no file `config`",
    );
    Ok(())
}

#[test]
fn an_unreadable_file_fails_the_backup() -> Result<()> {
    let fixture = Fixture::new(None)?;
    let secret = fixture.source.join("secret");
    fs::write(&secret, "secret")?;
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o000))?;
    // Root reads any file while it has these capabilities.
    let script = fixture.dir.path().join("limited");
    let limit = "setpriv --bounding-set=-dac_override,-dac_read_search";
    let written = std::process::Command::new("sh")
        .args([
            "-c",
            r#"printf '#!/bin/sh\nexec %s\n' "$1" >"$0" && chmod +x "$0""#,
        ])
        .arg(&script)
        .arg(format!("{limit} {PROGRAM}"))
        .status()?;
    assert!(written.success());
    let result = block_on(run(&script, fixture.request(fixture.backup()), |_| {}));
    assert_fails(
        result,
        ErrorKind::Files,
        "source/secret\": Permission denied",
    );

    let mut backup = fixture.backup();
    backup
        .folders
        .push(folder(&fixture.source.join("gone"), "/volumes/gone"));
    assert_fails(fixture.run(backup), ErrorKind::Files, "source/gone");
    assert!(fixture.files("snapshots").is_empty() && fixture.files("locks").is_empty());
    Ok(())
}

#[test]
fn damage_fails_checks_and_restores() -> Result<()> {
    let fixture = Fixture::new(None)?;
    fs::write(fixture.source.join("file"), random(100_000))?;
    let id = fixture.run(fixture.backup())?.snapshot.id;
    let mut packs = fixture.files("data");
    packs.sort_by_key(|path| fs::metadata(path).map_or(0, |stat| stat.len()));
    let [_trees, data] = &packs[..] else {
        panic!("{packs:?}")
    };
    let name = &data.file_name().expect("named").to_string_lossy()[..8];

    let mut content = fs::read(data)?;
    content[50_000] ^= 1;
    fs::write(data, content)?;
    assert_fails(
        fixture.restore(&id, "/volumes/db"),
        ErrorKind::Damaged,
        name,
    );
    for reads in [Reads::NextPart, Reads::All] {
        assert_fails(fixture.run(Check { reads }), ErrorKind::Damaged, name);
    }
    fs::remove_file(data)?;
    assert_fails(
        fixture.run(Check {
            reads: Reads::NextPart,
        }),
        ErrorKind::Damaged,
        name,
    );
    Ok(())
}

#[test]
fn a_known_key_spares_the_passphrase_while_its_key_file_is_intact() -> Result<()> {
    let mut fixture = Fixture::new(None)?;
    fixture.access.passphrase = Secret("not the passphrase".into());
    fixture.run(fixture.backup())?;
    assert_fails(
        fixture.run(Open { create: false }),
        ErrorKind::WrongPassphrase,
        "passphrase",
    );

    fixture.access.passphrase = Secret(PASSPHRASE.into());
    let key_file = &fixture.files("keys")[0];
    let intact = fs::read(key_file)?;
    fs::write(key_file, "")?;
    assert!(fixture.run(fixture.backup()).is_err());
    fs::write(key_file, intact)?;
    fixture.run(fixture.backup())?;

    let new = format!("{}/passphrase", fixture.dir.path().display());
    fs::write(&new, "another passphrase")?;
    fixture.restic(&["key", "passwd", "--new-password-file", &new])?;
    assert_fails(
        fixture.run(fixture.backup()),
        ErrorKind::WrongPassphrase,
        "passphrase",
    );
    Ok(())
}
