//! `stack clone`, and the rehearsals of backups.

mod rehearsals;

use super::point_in_time::Database;
use super::{create, tasks};
use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab, on_own_disks};

const SITE: &str = "services:
  web:
    <<: *idle
    command: httpd -f -h /data
    volumes: ['data:/data', './cache:/cache']
    secrets: [key]
    ports: ['8080:80']
    x-routes: ['http://shop.test -> 80']
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate: {image: 'busybox:1', command: [sh, -c, 'echo ${V:-1} >>/data/migrations'], volumes: ['data:/data']}
secrets: {key: {content: sesame}}
volumes: {data: {name: pages}}";

/// Waits until the cluster and a node have nothing of the copies whose names begin with a text.
fn nothing_left(node: Shell<'_>, name: &str) -> Result<()> {
    let all = "c stack ls; c volume ls; c volume ls --bin; c network ls; c secret ls";
    let hidden = "find /var/lib/clusterd/volumes/.[rs]* -type f 2>/dev/null";
    node.prints_soon(
        &format!("echo \"<$({{ {all}; }} | grep '{name}[-_ ][^h]' || {hidden})>\""),
        "<>",
    )
}

#[test]
fn a_copy_has_the_data_stays_closed_and_leaves_its_source_alone() {
    in_lab(1, |[node]| {
        node.deploy(SITE)?;
        node.ok("c exec s_web sh -c 'echo real >/data/index.html; echo warm >/cache/file'")?;
        let (before, address) = (tasks(node, "s_web")?, node.0.address());
        node.fails("c stack clone --host trial.test s trial", "add --allow")?;
        node.prints(
            "c stack clone --host trial.test --allow 127.0.0.1 s trial",
            "expires in 2 days",
        )?;
        node.prints("c stack ls", "s at 20")?;
        node.prints(
            "c exec trial_web cat /data/index.html /cache/file /run/secrets/key | xargs",
            "real warm sesame",
        )?;
        node.ok("c exec trial_web sh -c 'echo changed | tee /data/index.html /cache/file'; V=2 c deploy trial")?;
        node.prints("c exec trial_web cat /data/migrations | xargs", "1 2")?;
        node.prints("c exec trial_web wget -qO- s_web", "changed")?;
        node.prints_soon("curl -s -H 'Host: trial.test' 127.0.0.1", "changed")?;
        node.prints(
            &format!("curl -s -H 'Host: trial.test' {address}"),
            "not allowed",
        )?;
        node.prints(&format!("c exec s_web wget -qO- {address}:8080"), "real")?;
        node.fails(
            &format!("c exec trial_web timeout 2 wget -qO- {address}:8080"),
            "",
        )?;
        node.fails(
            "c service update --publish-add 8081:80 trial_web",
            "publishes a port",
        )?;
        node.prints("clusterctl port-forward trial_web 9000:80 & curl -s --retry 30 --retry-delay 1 --retry-connrefused 127.0.0.1:9000; kill $!", "changed")?;

        node.ok("c stack rm trial; c stack clone --expires 20s s trial")?;
        node.prints("c volume ls --bin", "trial_pages")?;
        node.prints_soon(
            "echo \"<$({ c stack ls -q; c volume ls -q; } | xargs)>\"",
            "<s pages>",
        )?;
        node.prints_soon("c deploy trial 2>&1 || true", "the copy trial has expired")?;
        node.ok("c stack clone s trial")?;
        node.prints(
            "c exec s_web cat /data/migrations /data/index.html /cache/file | xargs",
            "1 real warm",
        )?;
        ensure!(tasks(node, "s_web")? == before, "the source was restarted");
        Ok(())
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_copy_of_an_earlier_second_has_its_rows_and_no_slot() {
    in_lab(1, |[node]| {
        let db = Database::with_folder(node)?;
        let time = db.insert(1)?;
        db.insert(2)?;
        node.ok(&format!(
            "c stack clone --at {time} s then; c stack clone s now"
        ))?;
        for (copy, rows) in [("then", "{1}|0"), ("now", "{1,2}|0")] {
            let query = "select array_agg(n), (select count(*) from pg_replication_slots) from t";
            node.prints_soon(
                &format!("c exec {copy}_db psql -U app postgres -Atc '{query}'"),
                rows,
            )?;
        }
        db.has_rows("1 2")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_copy_outlasts_its_leader_and_leaves_nothing_after_ctrl_c_or_without_room() {
    on_own_disks(3, |[leader, node, _]| {
        node.deploy("services: {db: {<<: *idle, volumes: ['data:/data'], deploy: {placement: {constraints: [node.hostname==node2]}}}}\nvolumes: {data: }")?;
        node.ok("c exec s_db dd if=/dev/urandom of=/data/file bs=1M count=500")?;
        let begun = "until c stack ls | grep -q trial; do sleep 0.05; done";
        let said = node.ok(&format!(
            "clusterctl stack clone s trial & {begun}; kill -INT $!; wait $! || echo code $?"
        ))?;
        contains(&said, &["The copy trial is removed", "code 130"])?;
        nothing_left(node, "trial")?;

        node.ok("cd /var/lib/clusterd; fallocate -l $(($(df -m --output=avail . | tail -1) - 700))M filler")?;
        node.fails("c stack clone s trial", "spare")?;
        nothing_left(node, "trial")?;
        node.ok("rm /var/lib/clusterd/filler")?;

        node.ok(&format!(
            "setsid clusterctl stack clone s trial >said 2>&1 & {begun}"
        ))?;
        leader.0.power_off()?;
        node.prints_soon("cat said", "Stack trial runs")?;
        node.ok("cd /var/lib/clusterd/volumes; cmp s_data/_data/file trial_data/_data/file")
            .map(drop)
    });
}
