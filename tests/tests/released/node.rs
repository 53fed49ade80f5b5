//! State folders of released versions: a node keeps its services, containers, volumes and images over an upgrade.
//!
//! `tests/released/VERSION.tar.gz` is the state folder of a single manager that lost power while its containers ran.
//! Its image contains no program: the containers mount the machine's busybox as `/bin`.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, paths, run, wait_for};
use nix::fcntl::{Flock, FlockArg};
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);

/// Provides the programs, and an address that is the same in the subnet of any lab.
const PREPARE: &str = r#"
ip addr add 198.51.100.10/32 dev eth0
mkdir /opt/programs
cp "$(command -v busybox)" /opt/programs
for name in sh cat sleep; do ln -s busybox /opt/programs/$name; done
"#;

/// Creates the recorded state. The containers' own commands write nothing, so a lost file doesn't come back.
const POPULATE: &str = r"
clusterctl init --advertise-addr 198.51.100.10
mkdir /srv/shop
cd /srv/shop
echo image >file
printf 'FROM scratch\nCOPY file /file\nVOLUME /cache\n' >Dockerfile
clusterctl build -t tiny:1 .
clusterctl deploy -c - shop <<END
services:
  db:
    image: tiny:1
    command: sleep 100000
    stop_grace_period: 1s
    volumes: ['data:/data', '/opt/programs:/bin:ro']
volumes: {data: {}}
END
clusterctl exec shop_db sh -c 'echo named >/data/file; echo anonymous >/cache/file'
docker run -d --name solo -v notes:/notes -v /opt/programs:/bin:ro tiny:1 sleep 100000
docker exec solo sh -c 'echo notes >/notes/file; echo layer >/written'
date +%s >/var/lib/clusterd/recorded-at
";

const TAR_OPTIONS: [&str; 5] = [
    "--gzip",
    "--sparse",
    "--numeric-owner",
    "--xattrs",
    "--xattrs-include=*",
];

fn sh(node: Node<'_>, script: &str) -> Result<String> {
    node.run_ok(["sh", "-ec", script])
}

/// Starts clusterd on a recorded state folder.
fn start_on(node: Node<'_>, recording: &Path) -> Result<()> {
    sh(node, PREPARE)?;
    let recording = recording.display().to_string();
    let unpack = ["tar", "-C", "/var/lib/clusterd", "-xf", &recording];
    node.run_ok(unpack.into_iter().chain(TAR_OPTIONS))?;
    // A minute after the recording, its certificates are valid.
    let recorded = sh(
        node,
        "cd /var/lib/clusterd; cat recorded-at; rm recorded-at",
    )?;
    let offset_s = recorded.trim().parse::<i64>()? + 60 - jiff::Timestamp::now().as_second();
    node.set_clock(offset_s * 1000)?;
    node.start()
}

fn upgrade(node: Node<'_>, recording: &Path) -> Result<()> {
    start_on(node, recording)?;
    let prints = |script: &str, expected: &str| {
        wait_for(format!("`{script}` prints {expected:?}"), LIMIT, || {
            let found = sh(node, script)?;
            ensure!(found == expected, "it prints {found:?}");
            Ok(true)
        })
    };
    prints(
        "clusterctl exec shop_db cat /file /data/file",
        "image\nnamed\n",
    )?;
    prints("docker service ls --format '{{.Replicas}}'", "1/1\n")?;
    prints("clusterctl volume ls -q -f name=shop_data", "shop_data\n")?;
    prints("clusterctl exec shop_db cat /cache/file", "anonymous\n")?;
    prints(
        "clusterctl status --format json | jq .level",
        &format!("{}\n", api::model::LEVEL),
    )?;
    sh(node, "docker start solo")?;
    prints(
        "docker exec solo cat /notes/file /written",
        "notes\nlayer\n",
    )?;
    prints(
        "docker run --rm -v /opt/programs:/bin:ro tiny:1 cat /file",
        "image\n",
    )
}

#[test]
fn a_released_state_folder_keeps_its_services_containers_and_data() -> Result<()> {
    // Cgroups are named after the recorded container ids, so two runs of this test on one machine take turns.
    fs::create_dir_all(paths::labs()?)?;
    let lock = File::create(paths::labs()?.join(".released.lock"))?;
    let _lock = Flock::lock(lock, FlockArg::LockExclusive).map_err(|(_, error)| error)?;
    let mut versions = 0;
    for entry in fs::read_dir(super::folder())? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "gz") {
            let lab = Lab::builder().nodes(1).start(false).false_clocks().up()?;
            lab.passes(upgrade(lab.node(1), &path).context(path.display().to_string()));
            versions += 1;
        }
    }
    ensure!(versions > 0, "no version is recorded");
    Ok(())
}

#[test]
#[ignore = "writes tests/released"]
fn record_release() -> Result<()> {
    let path = super::folder().join(super::release() + ".tar.gz");
    let lab = Lab::builder().nodes(1).start(false).up()?;
    let node = lab.node(1);
    sh(node, PREPARE)?;
    node.start()?;
    sh(node, POPULATE)?;
    node.power_off()?;
    let state = lab.record().node_dir(node.name())?.join("state");
    let mut tar = Command::new("tar");
    tar.args(TAR_OPTIONS).arg("-cf").arg(path).arg(".");
    run::with_timeout(tar.current_dir(state), b"", LIMIT)?.checked()?;
    Ok(())
}
