//! A change that opens or loses something is refused until an administrator accepts that effect.

use anyhow::ensure;
use cluster_tests::shell::{contains, on_own_disks};

const BASE: &str = "services:
  app: {<<: *idle, command: httpd -f -h /etc, ports: ['18000:80'], volumes: ['data:/data'], environment: {PASSWORD: '${PASSWORD:-admin}'}}
volumes: {data: {}}";
const OVERRIDE: &str = "services:
  app: {ports: !reset [], x-routes: [{url: 'http://private.test', port: 80, allow: [192.0.2.0/24]}]}
volumes: {data: {x-backup: {to: disk, schedule: '@yearly'}}}";
const GET: &str = "curl -sf -m 3 http://127.0.0.1:18000/hosts";
const STACK: &str =
    "c stack history --format json s | jq length; c service inspect s_app | jq '.[0].spec'";

#[test]
fn a_deploy_without_its_override_and_env_files_changes_nothing_until_each_effect_is_accepted() {
    on_own_disks(1, |[node]| {
        node.ok("echo a-long-passphrase >pass; c repository create --passphrase-file pass disk /srv/backups")?;
        node.ok(&format!(
            "echo PASSWORD=secret >.env; cat >compose.override.yml <<'END'\n{OVERRIDE}\nEND"
        ))?;
        node.deploy(BASE)?;
        let before = node.ok(STACK)?;

        node.ok("rm compose.override.yml .env")?;
        node.prints(
            "c deploy --plan --format json s 2>/dev/null | jq -c '[.[-1].effects[].id] | sort'",
            r#"["no-backup:s_data","no-env-file:s","open:18000/tcp"]"#,
        )?;
        node.fails("c deploy s", "also read compose.override.yml")?;
        node.fails(
            "c deploy --accept no-env-file:s --accept no-backup:s_data s",
            "--accept open:18000/tcp",
        )?;
        node.fails(
            "echo n | script -qec 'clusterctl deploy s' /dev/null",
            "nothing was changed",
        )?;
        ensure!(node.ok(STACK)? == before);
        node.fails(GET, "")?;

        node.ok("echo y | script -qec 'clusterctl deploy s' /dev/null")?;
        node.prints_soon(GET, "localhost")?;
        node.prints("c events --filter type=effect", "open:18000/tcp")?;
        ensure!(!node.ok("c status")?.contains("admits more clients"));
        node.prints("c deploy s", "unchanged service s_app")
    });
}

#[test]
fn a_folder_that_a_container_writes_gets_no_second_writer() {
    on_own_disks(1, |[node]| {
        node.ok("mkdir data; c run -d --name old --stop-signal KILL -v /srv/data:/data busybox:1 sleep 100000")?;
        node.write("services: {db: {<<: *idle, volumes: ['./data:/data']}}")?;
        let refusal = node.run("c deploy s")?;
        ensure!(!refusal.success());
        contains(
            &refusal.stdout,
            &["`clusterctl stop old`", "--accept second-writer:/srv/data"],
        )?;
        ensure!(node.ok("c service ls -q")?.is_empty());

        node.ok("clusterctl stop old; c deploy s")?;
        node.ok("c stack stop s; c start old")?;
        node.fails("c stack start s", "--accept second-writer:/srv/data")?;
        node.ok("c stop old; c stack start s")?;
        node.ok("ln -s /srv/data link; sed s,./data:,/srv/link:, compose.yml >link.yml")?;
        node.fails(
            "c deploy -c link.yml linked",
            "--accept second-writer:/srv/link",
        )?;
        node.consents("c deploy again", "second-writer:/srv/data")
            .map(drop)
    });
}

#[test]
fn a_worker_leaves_with_its_repository_only_with_consent() {
    on_own_disks(1, |[manager, worker]| {
        manager.ok("echo a-long-passphrase >pass; c repository create --node node2 --passphrase-file pass disk /srv/backups")?;
        manager.ok("c cluster update --workers strict")?;
        manager.fails("c node rm --force node2", "--accept no-repository:disk")?;
        worker.fails("c node drain --plan node2", "worker")?;
        worker.consents("c leave", "no-repository:disk").map(drop)
    });
}
