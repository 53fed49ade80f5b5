//! All machines are gone. The commands of docs/guides/backup-restore.md bring the cluster back on new ones.

use super::{PASSPHRASE, create, create_offsite};
use anyhow::{Context, Result, ensure};
use cluster_tests::s3::{ACCESS_KEY, S3Server, SECRET_KEY};
use cluster_tests::shell::{Shell, contains};
use cluster_tests::{Lab, paths};

/// `db` has a secret, a project file and two volumes. `queue` needs a labelled node, `agent` is global, and the volume of
/// `cache` has no backup.
const STACK: &str = "x-nightly: &nightly {to: offsite, schedule: '0 3 29 2 *', keep: {last: 1}}
services:
  db:
    <<: *idle
    secrets: [token]
    volumes: ['data:/data', 'log:/log', './db.conf:/db.conf:ro']
  queue:
    <<: *idle
    volumes: ['queue:/data']
    deploy: {placement: {constraints: [node.labels.disk==ssd]}}
  agent:
    <<: *idle
    volumes: ['agent:/data']
    deploy: {mode: global, placement: {constraints: [node.role==manager]}}
  cache:
    <<: *idle
    volumes: ['cache:/data']
secrets: {token: {file: ./token}}
volumes:
  data: {x-backup: *nightly}
  log: {x-backup: *nightly}
  queue: {x-backup: *nightly}
  agent: {x-backup: *nightly}
  cache: {}";

#[test]
fn a_cluster_outlives_all_its_machines() {
    let lab = Lab::builder()
        .nodes(4)
        .init(false)
        .own_disks()
        .up()
        .expect("a lab");
    lab.passes(scenario(&lab));
}

fn join(manager: Shell<'_>, worker: Shell<'_>) -> Result<()> {
    let token = manager.ok("c join-token -q worker")?;
    (worker.ok(&format!("c join --token {token} {}", manager.0.address()))).map(drop)
}

/// Returns the first command of the manual that begins with `start`.
fn documented(start: &str) -> Result<&'static str> {
    let lines = include_str!("../../../../docs/guides/backup-restore.md").lines();
    let mut commands = lines.filter_map(|line| line.strip_prefix("    "));
    (commands.find(|command| command.starts_with(start))).with_context(|| start.to_owned())
}

fn scenario(lab: &Lab) -> Result<()> {
    let [old, old_worker, new, new_worker] = [1, 2, 3, 4].map(|number| Shell(lab.node(number)));
    let server = S3Server::start(lab)?;
    old.ok("c init")?;
    join(old, old_worker)?;
    let image = paths::image("busybox")?;
    old.ok(&format!("c image load -i '{}'", image.display()))?;
    create_offsite(old, &server)?;
    old.ok("echo hush >token; echo tuned >db.conf; c node update --label-add disk=ssd node2")?;
    old.deploy(STACK)?;
    old.ok(
        "c exec s_db sh -c 'echo rows >/data/f; echo entries >/log/f'
        c exec s_queue sh -c 'echo jobs >/data/f'; c exec s_agent sh -c 'echo facts >/data/f'",
    )?;
    old.fails("c backup --to nowhere", "no repository")?;
    old.ok(documented(
        "clusterctl backup schedule --every 6h --keep 14 --to",
    )?)?;
    old.prints_soon("c backup ls", " in offsite")?;
    old.prints(documented("clusterctl backup --to")?, "Saved the state")?;
    // The last volume is newer than the state.
    old.ok("c volume create --node node1 late
        for name in s_data s_queue s_agent late; do c volume backup $name; done")?;
    let state = server.restic(
        "shop",
        PASSPHRASE,
        &["ls", "latest", "--path=/cluster/state"],
    )?;
    contains(
        &state,
        &[
            "state/cluster.backup",
            "/cluster/files/",
            "/cluster/images/",
        ],
    )?;
    old.0.power_off()?;
    old_worker.0.power_off()?;

    create(new)?;
    new.ok(&format!(
        "printf 'AWS_ACCESS_KEY_ID={ACCESS_KEY}\\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\\n' >s3.keys"
    ))?;
    let restore = documented("clusterctl restore --from")?.replace(
        "s3:https://s3.example.com/backups/shop",
        &server.location("shop"),
    );
    let first = new.run(&restore)?;
    ensure!(!first.success(), "{first:?}");
    contains(
        &first.stdout,
        &[
            "Restored s_data on node node3",
            "Restored late on node node3",
            "volume s_queue of node2: service s_queue can't run on node node3",
            "it has no backup",
        ],
    )?;
    let read = "c exec s_db cat /data/f /log/f /run/secrets/token /db.conf";
    new.prints_soon(read, "rows\nentries\nhush\ntuned")?;
    new.prints_soon("c exec s_agent cat /data/f", "facts")?;
    new.prints("c image ls", "busybox")?;
    new.fails(&restore, "--resume")?;

    // A node that suits the service doesn't start it without its data, also after a restart of the leader.
    new.0.stop()?;
    new.0.start()?;
    new.prints_soon("c status || true", "volume s_queue is not restored yet")?;
    join(new, new_worker)?;
    new.ok("c node update --label-add disk=ssd node4")?;
    new.waits("s_queue", "s_queue")?;
    new.fails("c volume backup s_queue", "volume restore")?;
    new.fails(
        documented("clusterctl restore --resume")?,
        "Restored s_queue on node node4",
    )?;
    new.prints_soon("c exec s_queue cat /data/f", "jobs")?;
    let last = documented("clusterctl restore --resume --start-empty")?.replace("shop_", "s_");
    new.prints(&last, "No service waits for data")?;
    new.prints_soon("c exec s_cache echo runs", "runs")?;

    // Each task has started with its data, so no restore has replaced an empty volume.
    let volumes = new.ok("c volume ls")?;
    ensure!(!volumes.contains("aside"), "{volumes}");
    new.fails("c repository rm offsite", "backup schedule")?;
    new.prints("c backup --to offsite", "Saved the state")
}

#[test]
#[ignore = "long: make test-long"]
fn a_rehearsal_leaves_the_real_cluster_and_its_snapshots_alone() {
    let lab = Lab::builder().nodes(3).init(false).own_disks().up();
    let lab = lab.expect("a lab");
    lab.passes(rehearse(&lab));
}

fn rehearse(lab: &Lab) -> Result<()> {
    let [real, worker, spare] = [1, 2, 3].map(|number| Shell(lab.node(number)));
    let server = S3Server::start(lab)?;
    real.ok("c init")?;
    join(real, worker)?;
    real.ok(&format!(
        "c image load -i '{}'",
        paths::image("busybox")?.display()
    ))?;
    create_offsite(real, &server)?;
    real.ok("c volume create --node node2 s_data")?;
    real.deploy(
        "services:
  db: {<<: *idle, volumes: ['data:/data'], deploy: {exclusive: true}}
  sql: {<<: *idle, stop_signal: SIGTERM, command: [sh, -c, 'trap true TERM; httpd -f & wait'], volumes: ['dumped:/data']}
volumes:
  data: {x-backup: {to: offsite, schedule: '0 3 29 2 *', keep: {last: 1}}}
  dumped: {x-backup: {to: offsite, schedule: '0 3 29 2 *', dump: seq 999, load: 'cat >/data/rows'}}",
    )?;
    real.ok("c volume backup s_dumped")?;
    real.ok(
        "c exec s_db sh -c 'echo real >/data/f'; c volume backup s_data; c backup --to offsite",
    )?;
    let task = super::tasks(real, "s_db")?;

    create(spare)?;
    spare.ok(&format!(
        "printf 'AWS_ACCESS_KEY_ID={ACCESS_KEY}\\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\\n' >s3.keys"
    ))?;
    let restore = documented("clusterctl restore --rehearse")?;
    let restore = restore.replace(
        "s3:https://s3.example.com/backups/shop",
        &server.location("shop"),
    );
    spare.fails(
        &restore.replace("--rehearse", ""),
        "use --from with --rehearse",
    )?;
    spare.prints(&restore, "This is a rehearsal")?;
    spare.prints_soon("c exec s_db cat /data/f", "real")?;
    spare.prints_soon("c exec s_sql tail -1 /data/rows", "999")?;
    let call = format!("c exec s_db nc -w 10 {} 2377 </dev/null", real.0.address());
    spare.fails(&call, "Network is unreachable")?;
    spare.prints("c repository ls --format json | jq -c '.[].users'", "[]")?;
    spare.ok(
        "c exec s_db sh -c 'echo rehearsed >/data/f'; c volume backup s_data; c leave --force",
    )?;

    ensure!(
        super::tasks(real, "s_db")? == task,
        "the real task has ended"
    );
    let restore = "c volume restore s_data";
    real.fails(restore, "another cluster has saved volume s_data later")?;
    real.ok(&super::first_choice(real, restore)?)?;
    real.prints("c exec s_db cat /data/f", "real")
}
