//! Row `images`: building, unpacking, and copying between nodes.

use std::{
    fs::{self, File},
    io,
    net::{TcpListener, TcpStream},
    path::Path,
    thread,
};

use anyhow::{Context, Result, anyhow, ensure};

use super::checks::checked_count;
use super::docker::{Docker, repeat_ms, seconds};
use super::{IMAGE, System, figure::Figure};
use cluster_tests::sockets::open_on;
use cluster_tests::{Lab, paths};

const REPEATS: usize = 3;
/// Test image to unpack and copy.
const LARGE: &str = "wordpress";
/// Minimum size of that image, whose archive has about 145 MB.
const LARGE_BYTES_MIN: f64 = 100e6;
/// Name of the image to copy. No registry has that address.
const COPIED: &str = "127.0.0.1:1/copied:1";
/// The nine steps that follow `FROM`.
const STEPS: &str = r#"ENV MODE=production
WORKDIR /app
COPY requirements.txt .
RUN mkdir lib && for n in $(seq 200); do echo $n > lib/$n; done
COPY app.sh .
RUN chmod +x app.sh && ./app.sh > data
RUN rm lib/1*
EXPOSE 8080
CMD ["./app.sh"]
"#;
const RUN_AND_COPY_STEPS: usize = 5;

type Report<'a> = &'a mut dyn FnMut(&str, &'static str, &[f64]) -> Result<()>;

/// Measures one system, and passes each figure to `found`.
pub fn measure(
    system: &dyn System,
    mut found: impl FnMut(Option<Figure>) -> Result<()>,
) -> Result<()> {
    let docker = Docker::of(system, 1)?;
    let report: Report<'_> =
        &mut |row, unit, runs| found(Figure::of(row, system.name(), unit, runs));
    build(&docker, report)?;
    unpack(&docker, report)?;
    // Docker copies no images between nodes.
    if system.name() == "ours" {
        copy(system, &docker, "images-copy", report)?;
        let tc = |line: &str| system.lab().node(1).run_ok(line.split(' '));
        tc("tc qdisc add dev eth0 root tbf rate 1gbit burst 1mb latency 20ms")?;
        copy(system, &docker, "images-copy-1gbit", report)?;
        tc("tc qdisc del dev eth0 root")?;
    }
    Ok(())
}

/// Writes the context of a build with ten steps.
pub(super) fn write_context(dir: &Path) -> Result<()> {
    fs::write(dir.join("Dockerfile"), format!("FROM {IMAGE}\n{STEPS}"))?;
    fs::write(dir.join("requirements.txt"), "flask\n")?;
    Ok(fs::write(dir.join("app.sh"), "#!/bin/sh\nseq 100000\n")?)
}

/// Checks the number of `RUN` and `COPY` steps that a build has taken from the cache.
fn check_cached(output: &str, expected: usize) -> Result<()> {
    let cached = output
        .split("Step ")
        .filter(|step| step.contains(": RUN ") || step.contains(": COPY "))
        .filter(|step| step.contains("Using cache"));
    checked_count("cached steps", cached.count(), expected).map(drop)
}

fn build(docker: &Docker, report: Report<'_>) -> Result<()> {
    let context = tempfile::tempdir()?;
    write_context(context.path())?;
    let folder = context.path().display().to_string();
    report(
        "images-build",
        "ms",
        &repeat_ms(REPEATS, || {
            check_cached(
                &docker.cli(&["build", "--no-cache", "-t", "built", &folder])?,
                0,
            )
        })?,
    )?;
    report(
        "images-build-cached",
        "ms",
        &repeat_ms(3 * REPEATS, || {
            check_cached(
                &docker.cli(&["build", "-t", "built", &folder])?,
                RUN_AND_COPY_STEPS,
            )
        })?,
    )?;

    let mut archive = tar::Builder::new(Vec::new());
    archive.append_dir_all(".", &folder)?;
    let archive = archive.into_inner()?;
    let post = || {
        let output = docker.post("build?t=built", "application/x-tar", &archive)?;
        ensure!(
            output.contains("Successfully built"),
            "the build failed: {output}"
        );
        Ok(output)
    };
    post()?;
    report(
        "images-build-cached-socket",
        "ms",
        &repeat_ms(3 * REPEATS, || check_cached(&post()?, RUN_AND_COPY_STEPS))?,
    )
}

/// Loads the large image, and returns its name.
fn load(docker: &Docker) -> Result<String> {
    let output = docker.cli(&[
        "load",
        "-q",
        "-i",
        &paths::image(LARGE)?.display().to_string(),
    ])?;
    Ok(output
        .split_whitespace()
        .last()
        .context("docker load printed nothing")?
        .to_owned())
}

fn unpack(docker: &Docker, report: Report<'_>) -> Result<()> {
    // The first load brings the archive into the page cache.
    let name = load(docker)?;
    let id = docker.cli(&["image", "inspect", "-f", "{{.Id}}", &name])?;
    let size: f64 = docker
        .cli(&["image", "inspect", "-f", "{{.Size}}", &name])?
        .parse()?;
    ensure!(size >= LARGE_BYTES_MIN, "{name} has only {size} bytes");
    report("images-size", "MB", &[size / 1e6])?;
    let (mut times, mut synced, mut written) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..REPEATS {
        docker.cli(&["rmi", "-f", &id])?;
        sync()?;
        let before = written_bytes()?;
        let time = seconds(|| load(docker))?;
        times.push(time);
        synced.push(time + seconds(sync)?);
        written.push((written_bytes()? - before) / size);
    }
    report("images-unpack", "s", &times)?;
    report("images-unpack-synced", "s", &synced)?;
    report("images-written", "B/B", &written)
}

fn sync() -> Result<()> {
    Ok(nix::unistd::syncfs(File::open(paths::labs()?)?)?)
}

/// Returns the bytes that the whole machine has written to its disks.
fn written_bytes() -> Result<f64> {
    let counters = fs::read_to_string("/proc/vmstat")?;
    let kib = counters
        .lines()
        .find_map(|line| line.strip_prefix("pgpgout "));
    Ok(kib.context("/proc/vmstat has no pgpgout")?.parse::<f64>()? * 1024.0)
}

fn copy(system: &dyn System, docker: &Docker, row: &str, report: Report<'_>) -> Result<()> {
    let lab = system.lab();
    let folder = tempfile::tempdir_in(lab.record().dir()?)?;
    let (archive, received) = (
        folder.path().join("image.tar"),
        folder.path().join("received.tar"),
    );
    docker.cli(&["tag", &load(docker)?, COPIED])?;
    docker.cli(&["save", "-o", &archive.display().to_string(), COPIED])?;
    let bytes = fs::metadata(&archive)?.len();
    ensure!(
        bytes as f64 >= LARGE_BYTES_MIN,
        "the saved image has only {bytes} bytes"
    );
    let (mut pulls, mut plain) = (Vec::new(), Vec::new());
    for _ in 0..REPEATS {
        sync()?;
        pulls.push(seconds(|| {
            lab.node(2).run_ok(["clusterctl", "image", "pull", COPIED])
        })?);
        Docker::of(system, 2)?.cli(&["rmi", COPIED])?;
        sync()?;
        plain.push(seconds(|| tcp_copy(lab, &archive, &received))?);
        let copied = fs::metadata(&received)?.len();
        ensure!(copied == bytes, "received {copied} of {bytes} bytes");
        fs::remove_file(&received)?;
    }
    let shares: Vec<f64> = plain
        .iter()
        .zip(&pulls)
        .map(|(plain, pull)| 100.0 * plain / pull)
        .collect();
    report(row, "s", &pulls)?;
    report(&format!("{row}-size"), "MB", &[bytes as f64 / 1e6])?;
    report(&format!("{row}-plain-tcp"), "s", &plain)?;
    report(&format!("{row}-of-plain-tcp"), "%", &shares)
}

/// Sends a file from node1 to node2 over one connection, and syncs the copy.
fn tcp_copy(lab: &Lab, from: &Path, to: &Path) -> Result<()> {
    let listener = open_on(lab.node(2), || {
        TcpListener::bind((lab.node(2).address(), 0))
    })?;
    let mut sender = open_on(lab.node(1), || TcpStream::connect(listener.local_addr()?))?;
    let mut source = File::open(from)?;
    let sending = thread::spawn(move || io::copy(&mut source, &mut sender));
    let mut copy = io::BufWriter::with_capacity(256 << 10, File::create(to)?);
    io::copy(&mut listener.accept()?.0, &mut copy)?;
    sending
        .join()
        .map_err(|_| anyhow!("the sender panicked"))??;
    Ok(copy.into_inner()?.sync_all()?)
}
