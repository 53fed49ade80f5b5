//! Edits of a Compose file that leave data behind.

use super::{contains, on_own_disks};

#[test]
fn unnamed_data_that_a_release_leaves_behind_is_set_aside_and_comes_back() {
    on_own_disks(1, |[node]| {
        let file = |name: &str| format!("services: {{{name}: {{<<: *idle, volumes: [/data]}}}}");
        node.deploy(&file("queue"))?;
        node.ok("c exec s_queue sh -c 'echo rows >/data/table'")?;
        node.write(&file("broker"))?;
        let set_aside = "service s_queue at /data, in an anonymous volume, are set aside";
        node.prints("c deploy --plan s", set_aside)?;
        node.prints("c deploy s | head -1", set_aside)?;

        node.prints_soon("c volume ls", "s_queue.1.unnamed_data.aside-")?;
        node.prints("c status", "To give them back to the service")?;

        node.ok("c stack rollback s")?;
        node.prints("c exec s_queue cat /data/table", "rows")?;
        node.prints(
            "c stack rm s",
            "Warning: the files of service s_queue at /data",
        )
    });
}

#[test]
fn each_command_that_gives_a_service_other_data_needs_consent_or_states_it() {
    on_own_disks(1, |[node]| {
        node.deploy("services: {db: {<<: *idle, volumes: [/data]}}")?;
        node.ok("c exec s_db sh -c 'echo one >/data/table'")?;
        let named = "services: {db: {<<: *idle, volumes: ['db:/data']}}\nvolumes: {db: {}}";
        anyhow::ensure!(!node.deploy(named)?.contains("set aside"));
        let left = "service s_db no longer has its data at /data; that stays in volume s_db";
        node.prints("c stack rollback --plan s", left)?;
        contains(
            &node.consents("c stack rollback s", "leave-data:s_db")?,
            &[left],
        )?;
        anyhow::ensure!(!node.ok("c status")?.contains("no longer has its data"));

        node.ok("c exec s_db sh -c 'echo two >>/data/table'")?;
        contains(
            &node.deploy(named)?,
            &["are set aside, and it gets volume s_db there"],
        )?;
        node.prints_soon("c volume ls", "aside")?;
        node.ok("c volume restore --as copy $(c volume ls -q | grep aside)")?;
        node.prints("c volume export copy | tar -xO", "one\ntwo")?;

        let other = "service s_db gets volume other at /data";
        node.prints(
            "c service update -d --mount-rm /data --mount-add source=other,target=/data s_db",
            other,
        )?;
        node.prints_soon("c volume ls", "other")?;
        node.prints(
            "docker -H unix:///run/clusterd/docker.sock service rollback -d s_db",
            "its data stays in volume other",
        )
    });
}

#[test]
fn a_renamed_service_answers_its_route_until_its_successor_works() {
    on_own_disks(1, |[node]| {
        let file = |name: &str, image: &str| {
            format!(
                "services: {{{name}: {{<<: *idle, image: '{image}', x-routes: ['http://shop.test -> 80'], \
                 command: \"sh -c 'echo {name} >/tmp/index.html; exec httpd -f -h /tmp'\"}}}}"
            )
        };
        let get = "curl -sm 5 -H 'Host: shop.test' http://127.0.0.1/";
        node.deploy(&file("web", "busybox:1"))?;
        node.write(&file("app", "127.0.0.1:1/missing:1"))?;
        node.fails(
            "c deploy --timeout 3 s",
            "service s_web runs until this release has worked",
        )?;
        node.prints(get, "web")?;
        node.deploy(&file("app", "busybox:1"))?;
        node.fails("c service inspect s_web", "no service")?;
        node.prints(get, "app")
    });
}
