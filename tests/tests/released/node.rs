//! State folders of released versions: a node keeps its services, containers, volumes and images over an upgrade.
//!
//! `tests/released/VERSION.tar.gz` is the state folder of a single manager that lost power while its containers ran.
//! Its image contains no program: the containers mount the machine's busybox as `/bin`.

use super::RELEASES;
use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, paths, run, wait_for};
use nix::fcntl::{Flock, FlockArg};
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);

const FIRST: &str = RELEASES[0];
/// Address of the recorded node, which is the same in the subnet of any lab.
const ADDRESS: &str = "198.51.100.10";

/// Provides the programs of the containers.
const PROGRAMS: &str = r#"
mkdir /opt/programs
cp "$(command -v busybox)" /opt/programs
for name in sh cat sleep; do ln -s busybox /opt/programs/$name; done
"#;

const BUILD_IMAGE: &str = r"
mkdir /srv/shop
cd /srv/shop
echo image >file
printf 'FROM scratch\nCOPY file /file\nVOLUME /cache\n' >Dockerfile
clusterctl build -t tiny:1 .
";

/// The containers' own commands write nothing, so a lost file doesn't come back.
const SHOP: &str = "
services:
  db:
    image: tiny:1
    command: sleep 100000
    volumes: ['data:/data', '/opt/programs:/bin:ro']
volumes: {data: {}}
";

const BLOG: &str = "
services:
  web:
    image: other:1
    pull_policy: never
    command: sleep 100000
    volumes: ['/opt/programs:/bin:ro']
    deploy: {placement: {constraints: [node.hostname==node2]}}
";

const WRITE_DATA: &str =
    "clusterctl exec shop_db sh -c 'echo named >/data/file; echo anonymous >/cache/file'";

const RUN_CONTAINER: &str = r"
docker run -d --name solo -v notes:/notes -v /opt/programs:/bin:ro tiny:1 sleep 100000
docker exec solo sh -c 'echo notes >/notes/file; echo layer >/written'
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

fn prepare(node: Node<'_>) -> Result<String> {
    sh(
        node,
        &format!("{PROGRAMS}ip addr add {ADDRESS}/32 dev eth0"),
    )
}

/// Returns a script that deploys a Compose file.
fn deploy(file: &str, stack: &str) -> String {
    format!("cat >/srv/stack.yml <<END{file}END\nclusterctl deploy -c /srv/stack.yml {stack}")
}

/// Waits until a script prints this text.
fn prints(node: Node<'_>, script: &str, expected: &str) -> Result<()> {
    wait_for(format!("`{script}` prints {expected:?}"), LIMIT, || {
        let found = sh(node, script)?;
        ensure!(found == expected, "it prints {found:?}");
        Ok(true)
    })
}

/// Starts clusterd on all nodes, on the first one with a recorded state folder.
fn start_on(lab: &Lab, recording: &Path) -> Result<()> {
    let node = lab.node(1);
    prepare(node)?;
    let recording = recording.display().to_string();
    let unpack = ["tar", "-C", "/var/lib/clusterd", "-xf", &recording];
    node.run_ok(unpack.into_iter().chain(TAR_OPTIONS))?;
    // A minute after the recording, its certificates are valid.
    let recorded = sh(
        node,
        "cd /var/lib/clusterd; cat recorded-at; rm recorded-at",
    )?;
    let offset_s = recorded.trim().parse::<i64>()? + 60 - jiff::Timestamp::now().as_second();
    for node in lab.nodes() {
        node.set_clock(offset_s * 1000)?;
        node.start()?;
    }
    Ok(())
}

fn upgrade(lab: &Lab, release: &str) -> Result<()> {
    start_on(lab, &super::folder().join(format!("{release}.tar.gz")))?;
    let node = lab.node(1);
    let prints = |script: &str, expected: &str| prints(node, script, expected);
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
    prints(
        "docker run --rm -v /opt/programs:/bin:ro tiny:1 cat /file",
        "image\n",
    )?;
    if release == FIRST {
        return share_images(lab);
    }
    sh(node, "docker start solo")?;
    prints(
        "docker exec solo cat /notes/file /written",
        "notes\nlayer\n",
    )
}

/// A new node gets the images of the first release, and the task that uses one of them keeps running.
fn share_images(lab: &Lab) -> Result<()> {
    let (old, new) = (lab.node(1), lab.node(2));
    let state = "clusterctl service ps -q shop_db; clusterctl images -aq";
    let before = sh(old, state)?;
    let token = sh(old, "clusterctl join-token -q worker")?;
    sh(new, PROGRAMS)?;
    sh(new, &format!("ip route add {ADDRESS} dev eth0"))?;
    new.run_ok(["clusterctl", "join", "--token", token.trim(), ADDRESS])?;
    // Nothing but the start of the daemon has asked for a copy of this image.
    wait_for("both images are packed again", LIMIT, || {
        Ok(old.log_tail(1000).matches("packed an image").count() == 2)
    })?;
    sh(old, &deploy(BLOG, "blog"))?;
    prints(old, "clusterctl exec blog_web cat /file", "other\n")?;
    ensure!(sh(old, state)? == before, "tasks or images have changed");
    Ok(())
}

#[test]
fn a_released_state_folder_keeps_its_services_containers_and_data() -> Result<()> {
    // Cgroups are named after the recorded container ids, so two runs of this test on one machine take turns.
    fs::create_dir_all(paths::labs()?)?;
    let lock = File::create(paths::labs()?.join(".released.lock"))?;
    let _lock = Flock::lock(lock, FlockArg::LockExclusive).map_err(|(_, error)| error)?;
    for release in RELEASES {
        let nodes = if *release == FIRST { 2 } else { 1 };
        let lab = Lab::builder().nodes(nodes).start(false).false_clocks();
        let lab = lab.up()?;
        lab.passes(upgrade(&lab, release).context(*release));
    }
    Ok(())
}

/// Runs the scripts on a new manager, cuts its power and packs its state folder.
fn record(lab: &Lab, release: &str, scripts: &[&str]) -> Result<()> {
    let node = lab.node(1);
    prepare(node)?;
    node.start()?;
    node.run_ok(["clusterctl", "init", "--advertise-addr", ADDRESS])?;
    for script in scripts {
        sh(node, script)?;
    }
    sh(node, "date +%s >/var/lib/clusterd/recorded-at")?;
    node.power_off()?;
    let state = lab.record().node_dir(node.name())?.join("state");
    let path = super::folder().join(format!("{release}.tar.gz"));
    let mut tar = Command::new("tar");
    tar.args(TAR_OPTIONS).arg("-cf").arg(path).arg(".");
    run::with_timeout(tar.current_dir(state), b"", LIMIT)?.checked()?;
    Ok(())
}

#[test]
#[ignore = "writes tests/released"]
fn record_release() -> Result<()> {
    let lab = Lab::builder().nodes(1).start(false).up()?;
    record(
        &lab,
        &super::release(),
        &[
            BUILD_IMAGE,
            &deploy(SHOP, "shop"),
            WRITE_DATA,
            RUN_CONTAINER,
        ],
    )
}

/// The first release has neither builds nor single containers.
#[test]
#[ignore = "writes tests/released; FIRST_RELEASE_BIN names a folder with `lab` and the binaries of commit c1789cd"]
fn record_first_state_folder() -> Result<()> {
    let binaries = std::env::var("FIRST_RELEASE_BIN")?.into();
    let lab = Lab::builder().nodes(1).start(false).bin_dir(binaries);
    let script = super::folder().join("first_images.py");
    let load = format!(
        "python3 '{}' >/srv/images.tar; clusterctl image load -i /srv/images.tar",
        script.display()
    );
    record(
        &lab.up()?,
        FIRST,
        &[&load, &deploy(SHOP, "shop"), WRITE_DATA],
    )
}
