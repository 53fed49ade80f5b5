//! Files and folders beside the Compose file, on nodes that lack them.

use super::{contains, on_own_disks};

#[test]
fn project_files_reach_their_tasks_roll_back_and_outlive_the_leader() {
    on_own_disks(3, |[first, second, _, worker, other]| {
        first.ok("mkdir site; echo first-version >nginx.conf; echo page >site/index; ln -s index site/link; chown 33:44 site/index; chmod 640 site/index")?;
        first.ok("echo \"services: {base: {volumes: ['.:/site:ro']}}\" >site/base.yml")?;
        first.ok("c node update --availability pause node5")?;
        // An earlier release has left a folder in the place of the file.
        worker.ok("mkdir nginx.conf")?;
        let said = first.deploy(
            "services:
  web:
    <<: *idle
    extends: {file: site/base.yml, service: base}
    volumes: ['./nginx.conf:/nginx.conf']
    deploy: {placement: {constraints: [node.role==worker]}}",
        )?;
        contains(
            &said,
            &["is copied to the nodes that run its tasks and lack /srv/site"],
        )?;
        first.prints("c exec s_web sh -c 'cat /nginx.conf; stat -c %u:%g:%a /site/index; readlink /site/link'", "first-version\n33:44:640\nindex")?;
        other.fails("ls /var/lib/clusterd/project-files", "No such file")?;
        first.prints(
            "touch nginx.conf site/index; c deploy s",
            "unchanged service s_web",
        )?;
        first.prints(
            "echo second-version >nginx.conf; c deploy --plan s",
            "1 task restarts",
        )?;
        first.prints("c deploy s; c exec s_web cat /nginx.conf", "second-version")?;

        first.ok("c node update --availability active node5")?;
        other.ok("docker run --rm busybox:1 true")?;
        first.0.power_off()?;
        worker.0.power_off()?;
        second.runs_on("s_web", "node5")?;
        second.prints("c exec s_web cat /nginx.conf", "second-version")?;
        second.prints(
            "c service rollback s_web; c exec s_web cat /nginx.conf",
            "first-version",
        )
    });
}

#[test]
fn a_writable_folder_is_created_once_and_holds_its_task() {
    on_own_disks(1, |[manager, second, third]| {
        const READ: &str = "c exec s_db cat /data/rows";
        manager.ok("mkdir data; echo seed >data/rows; c node update --availability pause node3")?;
        let said = manager.deploy("services: {db: {<<: *idle, volumes: ['./data:/data'], deploy: {placement: {constraints: [node.role==worker]}}}}")?;
        contains(&said, &["./data is data", "so is its data in /srv/data"])?;
        manager.ok(
            "c exec s_db sh -c 'echo row >>/data/rows'; c node update --availability active node3",
        )?;
        second.prints("cat data/rows", "seed\nrow")?;
        manager.prints(
            "echo other >data/rows; c deploy s",
            "unchanged service s_db",
        )?;
        manager.prints(
            "mkdir /home/ci; cp compose.yml /home/ci; cd /home/ci; c deploy s",
            "unchanged service s_db",
        )?;
        manager.ok("c service update --force s_db")?;
        manager.prints(READ, "seed\nrow")?;
        manager.prints(
            "c node update --availability drain node2",
            "s_db.1 will stop",
        )?;
        manager.waits(
            "s_db",
            "node2, which is drained and has the data of folder /srv/data",
        )?;
        third.ok("mkdir data; echo copied >data/rows")?;
        let forget =
            "clusterctl volume forget --node node2 /srv/data --accept other-copy:/srv/data";
        manager.waits("s_db", forget)?;
        manager.ok(forget)?;
        manager.prints_soon(READ, "copied")?;

        manager.ok("head -c 101000000 /dev/urandom >model")?;
        let said = manager.deploy(
            "services: {big: {<<: *idle, volumes: ['./model:/model:ro'], deploy: {replicas: 2}}}",
        )?;
        contains(&said, &["./model is not copied", "more than 100.0 MB"])?;
        manager.prints("docker ps -q | wc -l", "2")
    });
}

#[test]
fn a_reader_runs_with_the_folder_around_it_and_a_folder_can_become_a_copy() {
    on_own_disks(1, |[manager, _, _]| {
        manager.ok("mkdir -p data/public; echo seed >data/rows; c node drain node1")?;
        let on_workers = "deploy: {placement: {constraints: [node.role==worker]}}";
        manager.deploy(&format!(
            "services:
  web: {{<<: *idle, volumes: ['./data/public:/www:ro'], {on_workers}}}
  app: {{<<: *idle, volumes: ['./data:/data'], depends_on: [web], {on_workers}}}"
        ))?;
        manager.prints(
            "c exec s_app cp /data/rows /data/public; c exec s_web cat /www/rows",
            "seed",
        )?;
        manager.ok("echo edited >data/rows")?;
        manager.deploy_with_consent(
            "services: {app: {<<: *idle, volumes: ['./data:/data:ro'], deploy: {replicas: 2}}}",
            "leave-data:/srv/data",
        )?;
        manager.prints(
            "c exec s_app.1 cat /data/rows; c exec s_app.2 cat /data/rows",
            "edited\nedited",
        )
    });
}

#[test]
fn a_task_waits_for_a_disk_that_a_reboot_has_not_mounted() {
    on_own_disks(1, |[node]| {
        const MOUNT: &str = "mkdir -p /mnt/disk new; mount -t tmpfs none new; echo precious >new/rows; mount --bind new /mnt/disk";
        node.ok(MOUNT)?;
        node.deploy("services: {db: {<<: *idle, volumes: ['/mnt/disk:/data']}}")?;
        node.0.reboot()?;
        node.waits("s_db", "folder /mnt/disk has disappeared")?;
        node.ok(MOUNT)?;
        node.prints_soon("c exec s_db cat /data/rows", "precious")
    });
}
