//! WordPress's database is backed up while a client writes, its node is destroyed, and another node continues.

use super::{PASSPHRASE, create_offsite};
use anyhow::{Result, ensure};
use cluster_tests::s3::{S3Server, SECRET_KEY};
use cluster_tests::shell::{Shell, contains};
use cluster_tests::{Lab, paths};

/// The database of `vagrant/examples/wordpress.yml`.
const STACK: &str = "services:
  mysql:
    image: mariadb:11.4
    environment: {MYSQL_ROOT_PASSWORD: root, MYSQL_DATABASE: wordpress}
    volumes: ['mysql-data:/var/lib/mysql']
volumes:
  mysql-data:
    x-backup: {to: offsite, schedule: '0 3 29 2 *', keep: {daily: 7, weekly: 4}, max_pause: 1m}";
const SQL: &str = "mariadb -h 127.0.0.1 -proot -N wordpress";
const WRITER: &str =
    "i=0; while :; do i=$((i+1)); echo \"insert into wp_posts values ($i);\"; sleep 0.02; done";

#[test]
fn a_database_outlives_its_node() {
    let lab = Lab::builder().nodes(2).own_disks().up().expect("a lab");
    lab.passes(scenario(&lab));
}

fn scenario(lab: &Lab) -> Result<()> {
    let [manager, worker] = [1, 2].map(|number| Shell(lab.node(number)));
    let server = S3Server::start(lab)?;
    let image = paths::image("mariadb")?;
    manager.ok(&format!("c image load -i '{}'", image.display()))?;
    manager.write(STACK)?;
    manager.fails("c deploy s", "no repository \"offsite\"")?;
    create_offsite(manager, &server)?;
    manager.ok("c volume create --node node2 s_mysql-data; c deploy s")?;

    let query = |sql: &str| format!("c exec s_mysql {SQL} -e '{sql}'");
    manager.prints_soon(&query("create table wp_posts (id int primary key)"), "")?;
    manager.ok(&format!(
        "clusterctl exec s_mysql sh -c '({WRITER}) | {SQL}' </dev/null >/dev/null 2>&1 &"
    ))?;
    manager.prints_soon(&query("select count(*) > 20 from wp_posts"), "1")?;
    let before: u64 = manager
        .ok(&query("select count(*) from wp_posts"))?
        .parse()?;
    manager.prints("c volume ls", "none yet")?;
    manager.prints("c volume backup s_mysql-data", "The services paused for")?;
    manager.prints("c volume ls", " ago")?;
    let after: u64 = manager
        .ok(&query("select count(*) from wp_posts"))?
        .parse()?;
    ensure!(after > before, "the client has not written meanwhile");

    // The staging copy is being deleted, so some files vanish.
    let stored = format!(
        "grep -rlsaF -e '{PASSPHRASE}' -e {SECRET_KEY} /var/lib/clusterd --exclude-dir=images"
    );
    let stored = worker.ok(&format!(
        "{stored} --exclude-dir=containers -D skip || true"
    ))?;
    let logs = lab.nodes().map(|node| node.log_tail(10_000));
    let shown = logs.collect::<String>() + &manager.ok("c repository ls --format json")?;
    ensure!(stored.is_empty(), "the worker stores a secret in {stored}");
    ensure!(!shown.contains(PASSPHRASE) && !shown.contains(SECRET_KEY));

    worker.0.power_off()?;
    manager.prints_soon("c status", "    clusterctl volume restore s_mysql-data")?;
    let said = manager.ok("c volume restore --from offsite s_mysql-data")?;
    contains(
        &said,
        &["Restored s_mysql-data on node node1", "only cut off"],
    )?;
    let whole = format!("select count(*) >= {before} and count(*) = max(id) from wp_posts");
    manager.prints_soon(&query("select \"open\""), "open")?;
    ensure!(manager.ok(&query(&whole))? == "1", "posts are missing");

    // The backup that follows a restore may still hold its lock.
    server.restic(
        "shop",
        PASSPHRASE,
        &["check", "--read-data", "--retry-lock=1m"],
    )?;
    let files = server.restic("shop", PASSPHRASE, &["ls", "latest"])?;
    contains(&files, &["/volumes/s_mysql-data/wordpress/wp_posts.ibd"])
}
