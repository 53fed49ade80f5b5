//! Services without a restart setting that exit with 0.

use cluster_tests::shell::in_lab;

const STACK: &str = "
services:
  seed:
    image: busybox:1
    command: sh -c 'echo row >>/data/seed'
    volumes: ['./data:/data']
  worker:
    <<: *idle
    command: sh -c 'echo row >>/data/worker; until rm /data/end 2>/dev/null; do sleep 0.1; done'
    volumes: ['./data:/data']";

#[test]
fn a_helper_runs_once_and_a_worker_restarts() {
    in_lab(1, |[node]| {
        node.deploy(STACK)?;
        node.ok("touch data/end")?;
        node.prints_soon("wc -l <data/worker", "2")?;
        node.prints("c deploy s", "unchanged service s_seed")?;
        node.prints("wc -l <data/seed", "1")?;

        node.ok("c restart s_seed")?;
        node.prints("c status", "healthy")?;
        node.prints("wc -l <data/seed", "2")
    });
}

#[test]
fn a_server_that_a_user_stops_during_its_release_is_no_helper() {
    in_lab(1, |[node]| {
        node.write(
            "services:
  db: {image: 'busybox:1', command: sh -c 'trap \"exit 0\" TERM; echo row >>/data/starts; sleep 9999 & wait', volumes: ['./data:/data']}
  slow: {<<: *idle, healthcheck: {test: 'false', start_period: 10m}}",
        )?;
        node.ok("c deploy --detach s")?;
        node.prints_soon("wc -l <data/starts", "1")?;
        node.prints_soon("c stop s_db.1", "s_db.1")?;
        node.prints_soon("wc -l <data/starts", "2")
    });
}
