//! Standby copies, backups and moves have the stores that a program has made through `mmap`.
//!
//! A store to a page that is already dirty changes no time of the file. Each copy is therefore made twice: the first
//! finds a dirty page in a file with old times, and the second must have a further store to that page.

use super::{Shell, on_own_disks};
use anyhow::Result;

/// Counts in a mapped file at each SIGHUP, and at its end. The machine's Python runs in the busybox image.
const STACK: &str = r#"services:
  db:
    image: busybox:1
    entrypoint: [sh, -c, 'ln -s usr/lib usr/lib64 /; exec /usr/bin/python3 -ISc "$$0"']
    command:
      - |
        import mmap, signal
        signals = {signal.SIGHUP, signal.SIGTERM}
        signal.pthread_sigmask(signal.SIG_BLOCK, signals)
        file = open('/data/count', 'r+b')
        count = mmap.mmap(file.fileno(), 0)
        open('/ready', 'w')
        while True:
            received = signal.sigwait(signals)
            count[:] = b'%04d' % (int(count[:]) + 1)
            if received == signal.SIGTERM: break
    healthcheck: {test: test -e /ready, interval: 1s}
    volumes: ['data:/data', '/usr:/usr:ro']
    deploy: {placement: {constraints: [node.role==worker]}, disconnect: {stop_after: 1m}}
volumes: {data: {x-standby: {every: 1h}}}"#;
const VOLUMES: &str = "/var/lib/clusterd/volumes";
const COUNT: &str = "/var/lib/clusterd/volumes/s_data/_data/count";

fn deploy([manager, source, _]: [Shell<'_>; 3]) -> Result<()> {
    manager.ok("CLUSTERCTL_PASSPHRASE='a long passphrase' clusterctl repository create local /srv/repository
        c volume create --node node2 s_data")?;
    source.ok(&format!("printf 0000 >{COUNT}"))?;
    manager.deploy(STACK)?;
    manager.prints_soon("c volume ls", "old)")
}

/// Lets the program count, and returns the new count once the file's times are old enough to be trusted.
fn store(source: Shell<'_>) -> Result<String> {
    let next = source.ok(&format!("printf %04d $(expr $(cat {COUNT}) + 1)"))?;
    source.ok("docker kill -s HUP $(docker ps -q)")?;
    let is_settled = format!("test $(($(date +%s) - $(stat -c %Z {COUNT}))) -gt 2");
    source.prints_soon(&format!("cat {COUNT}; {is_settled}"), &next)?;
    Ok(next)
}

/// Runs a round and a backup, and returns the counts in the standby and in the snapshot.
fn copy([manager, _, standby]: [Shell<'_>; 3]) -> Result<[String; 2]> {
    manager.prints_soon("c volume sync s_data", "")?;
    manager.ok("c volume backup s_data; c volume restore --node node1 --as restored s_data")?;
    // 0.2.0 has no --permanent.
    let restored = format!(
        "cat {VOLUMES}/restored/_data/count; {{ c volume rm --permanent restored || c volume rm restored; }} >/dev/null 2>&1"
    );
    Ok([
        standby.ok(&format!("cat {VOLUMES}/.standby/s_data/volume/_data/count"))?,
        manager.ok(&restored)?,
    ])
}

fn copies_have(nodes: [Shell<'_>; 3], count: &str) -> Result<()> {
    let found = copy(nodes)?;
    anyhow::ensure!(
        found == [count; 2],
        "the count is {count}; standby and snapshot have {found:?}"
    );
    Ok(())
}

#[test]
fn standbys_backups_and_moves_have_the_last_store() {
    on_own_disks(1, |nodes @ [manager, source, target]| {
        deploy(nodes)?;
        for _ in 0..2 {
            copies_have(nodes, &store(source)?)?;
        }
        store(source)?;
        manager.ok("c volume move s_data node3")?;
        target.prints(&format!("cat {COUNT}"), "0004")
    });
}

mod long {
    use super::*;
    use cluster_tests::shell::{LIMIT, in_lab_of};
    use cluster_tests::{Lab, lab::Programs, machines::files, wait_for};

    #[test]
    #[ignore = "long: make test-long"]
    fn copies_that_0_2_0_left_wrong_are_right_after_the_upgrade() -> Result<()> {
        let programs = Programs::of(&files::release("c822373f")?)?;
        let builder = Lab::builder().bin_dir(programs.dir().to_owned());
        in_lab_of(builder.own_disks(), |nodes @ [_, source, _]| {
            deploy(nodes)?;
            let mut count = String::new();
            // The kernel's own writeback can make an attempt miss the fault.
            wait_for("both copies miss a store", LIMIT, || {
                count = store(source)?;
                Ok(!copy(nodes)?.contains(&count))
            })?;
            programs.upgrade()?;
            source.0.stop()?;
            source.0.start()?;
            copies_have(nodes, &count)
        });
        Ok(())
    }
}
