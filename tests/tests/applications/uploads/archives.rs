//! The formats and the limits of archives.

use super::{COMMIT, page, site};
use crate::operation::small_server::memory_limit::MemoryLimit;
use anyhow::{Context, Result, ensure};
use cluster_tests::pipeline::Pipeline;
use cluster_tests::shell::{Shell, in_lab};
use cluster_tests::{Lab, paths};
use std::thread;
use std::time::Duration;

#[test]
fn the_archives_of_each_tar_work_and_broken_ones_are_refused() {
    in_lab(1, |[node]| {
        let pipeline = site(node)?;
        pipeline.ok(&format!("cd shop; ln -s page alias; touch $(printf %0150d 0); {COMMIT}; git archive 'HEAD^{{tree}}' | send"))?;
        for pack in [
            "git archive --format tgz 'HEAD^{tree}'",
            "tar c $(git ls-files)",
            "tar cz --format posix --owner 501 --mode u+s,go= $(git ls-files)",
            // The tar of macOS is bsdtar, and adds such files.
            "echo attributes >._page; bsdtar czf - ._page $(git ls-files)",
        ] {
            pipeline.prints(&format!("cd shop; {pack} | send"), "had the same files")?;
        }
        for (pack, status, reason) in [
            ("true", 400, "it is empty"),
            ("git archive --format zip HEAD", 400, "as tar or tar.gz"),
            (
                "git archive HEAD | head -c 3072",
                400,
                "the archive is refused",
            ),
            (
                "git archive --format tgz HEAD | head -c -9",
                400,
                "the archive is refused",
            ),
            ("tar cP ../shop/page", 400, "stay inside the folder"),
            ("tar c -C /dev null", 400, "devices"),
            ("truncate -s 1T hole; tar cS hole", 413, "more than 500 MB"),
        ] {
            pipeline.refused(&format!("cd shop; {pack} | send"), status, reason)?;
        }
        // The answer comes before the end of the body, which may have none.
        for protocol in ["--http1.1", "--http2"] {
            let endless = format!("yes | ask deploy -X POST -T - {protocol}");
            pipeline.refused(
                &format!("DEPLOY_TOKEN=wrong; {endless}"),
                401,
                "the token is wrong",
            )?;
            pipeline.refused(
                &format!("DEPLOY_TOKEN=wrong; head -c 50M /dev/zero | send '' {protocol}"),
                401,
                "the token is wrong",
            )?;
            pipeline.refused(&endless, 400, "the archive is refused")?;
        }
        pipeline.refused("ask deploy -X POST -T shop/hole", 413, "too large")?;
        pipeline.refused(
            "ask 'deploy?message=[1-100]' -X POST",
            429,
            "100 uploads in ten minutes",
        )?;
        assert_eq!(page(node)?, "one");
        Ok(())
    });
}

/// Returns the daemon's memory without its mapped files.
fn memory_kib(node: Shell<'_>) -> Result<u64> {
    let pid = node.0.clusterd()?.context("clusterd has ended")?.pid;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let value = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))
        .context("no RssAnon")?;
    Ok(value.trim_end_matches("kB").trim().parse()?)
}

/// Fails if the daemon needs more than its buffers for some requests.
fn needs_no_memory(
    node: Shell<'_>,
    title: &str,
    requests: impl FnOnce() -> Result<String> + Send,
) -> Result<()> {
    let before = memory_kib(node)?;
    let mut peak = before;
    thread::scope(|scope| {
        let requests = scope.spawn(requests);
        while !requests.is_finished() {
            peak = peak.max(memory_kib(node)?);
            thread::sleep(Duration::from_millis(20));
        }
        requests.join().expect("no panic")
    })?;
    println!(
        "{title}: {before} KiB before, {peak} KiB at the peak, {} KiB after",
        memory_kib(node)?
    );
    ensure!(
        peak < before + (32 << 10),
        "{title} has needed {} KiB",
        peak - before
    );
    Ok(())
}

fn send_large_archives(pipeline: &Pipeline<'_>) -> Result<()> {
    let node = pipeline.node;
    pipeline.ok("cd shop; echo large >.dockerignore; tar c . | send; echo two >page; head -c 499000000 /dev/urandom >large")?;
    needs_no_memory(node, "499 MB", || {
        pipeline.ok("tar c -C shop . | ask deploy -X POST -T -")
    })?;
    assert_eq!(page(node)?, "two");

    let many = r#"/usr/bin/python3 -c 'import sys, tarfile
for number in range(200001): sys.stdout.buffer.write(tarfile.TarInfo(str(number)).tobuf())'"#;
    for (pack, reason) in [
        (many, "more than 200000 files"),
        ("truncate -s 300M a b; tar c a b", "more than 500 MB"),
        (
            "tar c shop/page; head -c 1100M /dev/zero",
            "with its headers",
        ),
    ] {
        node.ok(&format!("({pack}) | gzip -1 >archive"))?;
        needs_no_memory(node, reason, || {
            pipeline.refused("send <archive", 413, reason)
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "long: make test-long"]
fn large_archives_pass_or_are_refused_within_256_mib() -> Result<()> {
    let limit = MemoryLimit::create(256 << 20)?;
    let lab = Lab::builder().nodes(1).start(false).init(false).up()?;
    let node = Shell(lab.node(1));
    limit.enclose(node)?;
    limit.start_daemon(node)?;
    lab.create_cluster()?;
    node.ok(&format!(
        "c image load -i '{}'",
        paths::image("busybox")?.display()
    ))?;
    lab.passes(site(node).and_then(|pipeline| send_large_archives(&pipeline)));
    Ok(())
}
