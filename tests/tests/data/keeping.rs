//! Routine work deletes nothing that a service needs, and starts no task without its data.

use super::{Shell, contains, on_own_disks};
use anyhow::Result;

const DB: &str = "services: {db: {<<: *idle, volumes: ['data:/data']}}\nvolumes: {data: {}}";
const READ: &str = "c exec s_db cat /data/rows";

/// Deploys a service with a file in its volume on node2.
fn database(manager: Shell<'_>) -> Result<()> {
    manager.ok("c volume create --node node2 s_data")?;
    contains(
        &manager.deploy(DB)?,
        &["service s_db: each task stays on the node that has volume s_data (now node2)"],
    )?;
    manager
        .ok("c exec s_db sh -c 'echo precious >/data/rows'")
        .map(drop)
}

#[test]
fn no_prune_removes_what_a_stopped_service_needs_even_without_a_manager() {
    on_own_disks(1, |[manager, worker]| {
        database(manager)?;
        let prune = || {
            worker.prints_soon("docker volume rm s_data || true", "in use by service s_db")?;
            worker.fails("docker rmi busybox:1", "a service needs it")?;
            worker.ok("docker volume prune -af; docker system prune -af --volumes; docker image inspect busybox:1")?;
            worker.prints(
                "cat /var/lib/clusterd/volumes/s_data/_data/rows",
                "precious",
            )
        };
        contains(
            &manager.ok("c node drain node2")?,
            &[
                "s_db.1 will stop: waits for node2, which is drained",
                "clusterctl node drain --move-volumes node2",
                "clusterctl node update --availability active node2",
            ],
        )?;
        prune()?;
        manager.ok(
            "c service scale s_db=0; c node update --availability active node2; c volume prune -af",
        )?;
        manager.0.stop()?;
        worker.0.reboot()?;
        prune()?;
        manager.0.start()?;
        manager.prints_soon("c service scale s_db=1", "")?;
        manager.prints(READ, "precious")?;

        // A move stops the task. The update can't start, so the revision that worked does.
        manager.write(&DB.replace("*idle,", "*idle, image: '127.0.0.1:1/db',"))?;
        manager.prints("c deploy -d s; c volume move s_data node1", "s_db 1/1")?;
        manager.prints(READ, "precious")?;
        manager.ok("c service rollback s_db; c volume move s_data node2")?;

        manager.deploy_with_consent("services: {db: *idle}", "leave-data:s_data")?;
        worker.ok("docker volume prune -af")?;
        manager.ok("c volume prune -af; c service rollback s_db")?;
        manager.prints(READ, "precious")?;

        // Files that disappear by other means are not replaced by an empty volume.
        manager.ok("c service scale s_db=0")?;
        worker.ok("mv /var/lib/clusterd/volumes/s_data /srv")?;
        manager.ok("c service scale -d s_db=1")?;
        manager.waits("s_db", "has disappeared from")?;
        worker.fails("ls /var/lib/clusterd/volumes/s_data", "No such file")?;
        manager.ok(
            "mkdir backup; echo restored >backup/rows; c volume import --node node2 s_data backup",
        )?;
        manager.prints_soon(READ, "restored")?;

        manager.ok("c stack rm s")?;
        worker.prints_soon("docker volume rm s_data", "s_data")?;
        manager.ok("c deploy s")?;
        manager.fails(READ, "No such file")
    });
}

#[test]
fn a_replaced_manager_brings_its_volumes_back() {
    on_own_disks(3, |[first, second, _]| {
        database(first)?;
        let remove = || {
            second.0.stop()?;
            second.ok("cd /var/lib/clusterd; rm -r identity raft raft.key")?;
            first.prints_soon(
                "c node rm --force node2",
                "node node2 has the data of volume s_data: the tasks of s_db wait",
            )?;
            first.waits("s_db", "which is on the removed node node2")
        };
        let join = || {
            second.0.start()?;
            second.ok(&format!(
                "c join --token {} node1",
                first.ok("c join-token -q manager 2>/dev/null")?
            ))
        };
        remove()?;
        first.prints("c volume ls", "node2 (missing)")?;
        join()?;
        first.prints_soon(READ, "precious")?;

        remove()?;
        first.ok("c volume forget s_data")?;
        first.prints_soon(
            "c exec s_db sh -c 'test ! -e /data/rows && echo newer >/data/rows'",
            "",
        )?;
        join()?;
        first.prints_soon("c status", "volume s_data has another copy on node node2")?;
        first.ok("c stack rm s; c deploy s")?;
        first.prints(READ, "newer")?;
        first.prints(
            "c volume export --node node2 s_data | tar -xO ./rows",
            "precious",
        )?;
        first.ok("c volume rm --node node2 s_data").map(drop)
    });
}

#[test]
fn the_volume_of_an_image_outlives_its_task_and_the_image_its_node() {
    on_own_disks(1, |[manager, worker]| {
        let build = |version| {
            worker.ok(&format!(
                "printf 'FROM busybox:1\\nVOLUME /data\\nENV VERSION={version}' >Dockerfile; DOCKER_BUILDKIT=0 docker build -q -t localhost/db . 2>/dev/null"
            ))
        };
        let old = build("old")?;
        manager.ok("c node update --availability pause node1")?;
        let said = manager.deploy("services: {db: {<<: *idle, image: localhost/db}}")?;
        contains(
            &said,
            &[
                "writes to /data reach the next task only on the same node; only a named volume keeps",
            ],
        )?;
        manager.ok("c node update --availability active node1; c exec s_db sh -c 'echo precious >/data/rows'")?;
        worker.ok("kill -9 $(docker inspect -f '{{.State.Pid}}' $(docker ps -q))")?;
        manager.prints_soon("c service ps s_db", "137")?;
        manager.prints_soon(READ, "precious")?;
        manager.ok("c service create --name load --constraint node.hostname==node2 --stop-signal KILL busybox:1 sleep 1000")?;
        manager.ok("c service scale s_db=0; c service scale s_db=1")?;
        manager.prints(READ, "precious")?;
        let new = build("new")?;
        manager.ok("c deploy s")?;
        manager.prints(READ, "precious")?;
        for image in [old, new] {
            manager.prints_soon(
                "docker image prune -af >/dev/null; docker images -aq --no-trunc",
                &image,
            )?;
        }
        worker.0.power_off()?;
        manager.runs_on("s_db", "node1")?;
        manager.prints("c service rollback s_db; c exec s_db env", "VERSION=old")?;

        // A volume that gets a name keeps its files.
        manager.ok("c exec s_db sh -c 'echo later >/data/rows'")?;
        manager.deploy(&DB.replace("*idle,", "*idle, image: localhost/db,"))?;
        manager.prints(READ, "later")
    });
}

#[test]
fn a_prune_leaves_the_image_of_a_removed_stack_but_its_name_removes_it() {
    on_own_disks(1, |[manager, worker]| {
        manager.ok("printf 'FROM busybox:1\\nENV VERSION=own' >Dockerfile; DOCKER_BUILDKIT=0 docker build -q -t localhost/db . 2>/dev/null")?;
        manager.deploy("services: {db: {<<: *idle, image: localhost/db}}")?;
        manager.ok("c stack rm s")?;
        for node in [&manager, &worker] {
            node.ok("docker system prune -af")?;
        }
        manager.prints("c stack rollback s; c exec s_db env", "VERSION=own")?;
        manager.ok("c stack rm s")?;
        manager.prints_soon("docker rmi localhost/db", "Deleted")
    });
}

#[test]
fn services_that_share_a_volume_find_its_files_or_the_deploy_warns() {
    on_own_disks(1, |[manager, _]| {
        let stack = |db: &str| {
            format!(
                "services:
  fill: {{<<: *idle, command: sh -c 'echo page >/www/index', volumes: ['www:/www']}}
  web: {{<<: *idle, volumes: ['www:/www'], deploy: {{replicas: 2}}, depends_on: {{fill: {{condition: service_completed_successfully}}}}}}
  {db}:
    image: busybox:1
    command: sh -c 'trap \"sleep 2; echo end >>/data/log; exit\" TERM; echo start >>/data/log; sleep 1000 & wait'
    volumes: ['data:/data']
volumes: {{www: {{}}, data: {{}}}}"
            )
        };
        manager.deploy(&stack("db"))?;
        manager.prints(
            "c exec s_web.1 cat /www/index; c exec s_web.2 cat /www/index",
            "page\npage",
        )?;
        manager.deploy(&stack("database"))?;
        manager.prints("c exec s_database cat /data/log", "start\nend\nstart")?;
        manager.write(
            "services:
  database: {<<: *idle, volumes: ['s_dtaa:/data'], deploy: {update_config: {order: start-first}}}
  web: {<<: *idle, volumes: ['www:/www'], deploy: {replicas: 2}}
volumes: {www: {}, s_dtaa: {external: true}}",
        )?;
        manager.fails(
            "c deploy s",
            "volume s_dtaa is external and does not exist; did you mean s_data?",
        )?;
        manager.ok("c volume create s_dtaa")?;
        contains(
            &manager.ok("c deploy --plan s")?,
            &[
                "its data stays in volume s_data",
                "with start-first, two tasks of service s_database write to",
                "the 2 replicas of service s_web have separate copies of volume s_www",
            ],
        )
    });
}
