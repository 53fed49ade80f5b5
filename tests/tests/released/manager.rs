//! Records a backup and a manager's store, which the tests of the crates `manager` and `raft-store` read.

use anyhow::Result;
use cluster_tests::webhook::Webhook;
use cluster_tests::{Lab, git::Repository, paths, wait_for};
use std::fs;
use std::path::Path;
use std::time::Duration;

/// The stack that `manager/tests/backups.rs` expects.
const SHOP: &str = "
services:
  web:
    image: busybox:1
    command: sleep 100000
    environment: [A=1]
    secrets: [password]
    configs: [motd]
    ports: ['8080:80']
    volumes: ['data:/data']
    deploy:
      labels: {tier: front}
      placement: {constraints: [node.hostname==node3]}
      disconnect: {stop_after: 30s}
      exclusive: true
secrets:
  password: {file: ./password}
configs:
  motd: {content: hello}
volumes: {data: {labels: {tier: db}}}
";

/// A stack with further modes and settings, which only the store has.
const TOOLS: &str = "
services:
  monitor:
    image: busybox:1
    command: sleep 100000
    stop_grace_period: 1s
    volumes: ['/srv:/host:ro', /scratch, {type: tmpfs, target: /memory}]
    healthcheck: {test: [CMD, 'true'], interval: 1s}
    cap_drop: [NET_RAW]
    deploy:
      mode: global
      resources: {limits: {memory: 64M}}
      update_config: {order: start-first, parallelism: 3}
  migrate:
    image: busybox:1
    command: 'true'
    volumes: ['schema:/schema']
    deploy: {mode: replicated-job}
  site:
    image: busybox:1
    command: httpd -f -h /pages
    volumes: ['pages:/pages']
    x-routes: ['https://site.test -> 80']
    x-assets: /bin
  page:
    image: busybox:1
    command: httpd -f -h /etc
    stop_signal: SIGKILL
    container_name: page
    expose: ['80']
    x-routes: ['http://page.test -> 80']
x-auto-update: {schedule: '0 4 * * 0', min_age: 2d, report_only: true}
volumes:
  schema: {}
  pages: {x-backup: {to: spare, schedule: '0 3 * * *'}, x-standby: {every: 1m}}
";

/// A stack whose later deploys leave a backup before a release, a kept policy and a change of data.
const NOTES: &str = "
services:
  db:
    image: busybox:1
    command: sleep 100000
    stop_signal: SIGKILL
    environment: ['V=${V:-1}']
    volumes: ['NAME:/data']
    deploy: {update_config: {monitor: 1s}}
volumes:
  NAME: {x-backup: {to: spare, schedule: '0 3 * * *', before_release: true}}
";

#[test]
#[ignore = "writes the fixtures of manager and raft-store"]
fn record_release() -> Result<()> {
    let (root, release) = (
        Path::new(env!("CARGO_MANIFEST_DIR")).join(".."),
        super::release(),
    );
    let lab = Lab::builder().nodes(3).managers(2).up()?;
    let image = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &image])?;
    }
    let (node, srv) = (lab.node(1), lab.record().node_dir("node1")?.join("srv"));
    fs::write(srv.join("shop.yml"), SHOP)?;
    fs::write(srv.join("tools.yml"), TOOLS)?;
    fs::write(srv.join("password"), "sesame")?;
    for name in ["first", "second"] {
        fs::write(srv.join(format!("{name}.yml")), NOTES.replace("NAME", name))?;
    }
    let (git, provider) = (Repository::start(&lab)?, Webhook::start(&lab)?);
    git.push(
        "Add a page",
        "echo 'services: {page: {image: busybox:1, command: sleep 100000}}' >compose.yml",
    )?;
    let (source, dns) = (&git.url, provider.url("dns"));
    // The store has to get every kind of record.
    let script = format!("cd /srv
        clusterctl deploy -c shop.yml shop
        CLUSTERCTL_PASSPHRASE='fixture of a backup' clusterctl backup shop.backup
        CLUSTERCTL_PASSPHRASE='fixture of a repository' clusterctl repository create spare /srv/backups
        echo 'fixture of a user' | clusterctl user add wall --role viewer --password-stdin
        clusterctl alert add --name chat http://127.0.0.1:9/chat
        clusterctl deploy --wait-jobs -c tools.yml tools
        clusterctl service update --env-add B=2 tools_monitor
        clusterctl network create -d overlay --attachable back
        clusterctl run -d --name solo --network back busybox:1 sleep 100000
        clusterctl cluster update --trusted-proxy 192.0.2.0/24
        echo user:fixture | clusterctl dns add example.test --provider http --server {dns} --credentials -
        clusterctl stack link blog {source} --allow image:busybox
        clusterctl stack link docs --uploads --allow image:busybox
        clusterctl user add pipeline --role deployer --stack docs --token
        clusterctl deploy -c first.yml notes
        V=2 clusterctl deploy -c first.yml notes
        clusterctl deploy -c second.yml notes
        clusterctl volume create kept; touch /var/lib/clusterd/volumes/kept/_data/file
        clusterctl volume backup kept; clusterctl volume restore kept; clusterctl volume acknowledge kept
        clusterctl stack clone --expires 365d notes trial
        clusterctl deploy -c first.yml gone; clusterctl stack rm gone
        clusterctl stack stop trial
        clusterctl service update -d --update-monitor 1h --env-add C=3 tools_page
        clusterctl node demote node2");
    node.run_ok(["sh", "-ec", &script])?;
    // The store must accept writes without a second manager.
    wait_for("node2 has no store", Duration::from_secs(60), || {
        Ok(!lab.record().node_dir("node2")?.join("state/raft").exists())
    })?;
    node.stop()?;
    node.run_ok("tar -czf /srv/manager.tar.gz -C /var/lib/clusterd raft raft.key".split(' '))?;

    let backup = root.join(format!("manager/tests/fixtures/{release}.backup"));
    fs::write(backup, fs::read(srv.join("shop.backup"))?)?;
    let store = root.join("raft-store/tests/fixtures").join(release);
    fs::create_dir_all(&store)?;
    fs::copy(srv.join("manager.tar.gz"), store.join("manager.tar.gz"))?;
    Ok(())
}
