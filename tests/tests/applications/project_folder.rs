//! Commands in the folder of a Compose file: its stack, and short names.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

const STACK: &str = "
name: notes
services:
  web: {<<: *idle, deploy: {replicas: 2, update_config: {monitor: 100ms}}}
  db: {<<: *idle, command: [sh, -c, 'echo ready; exec sleep 100000'], volumes: ['data:/data']}
volumes:
  data:";

fn short_names(one: Shell<'_>) -> Result<()> {
    one.ok("echo 'broken: [' >>compose.yml; mkdir below")?;
    one.prints_soon("cd below; c logs db", "ready")?;
    one.prints("c stack history; c stack ps", "notes_web.2")?;
    one.prints("cd /; c stack ps || echo code $?", "code 2")?;
    // Unlike `db`, this name is never the beginning of an id.
    one.fails("COMPOSE_PROJECT_NAME=other c logs web", "web")?;
    one.prints(
        "echo order | c exec db tee /data/a >/dev/null; c cp db.1:/data/a web; cat web",
        "order",
    )?;
    one.prints("c volume inspect data", "notes_data")?;
    contains(
        &one.ok("c restart web")?,
        &["Stack name: notes", "notes_web"],
    )?;
    one.prints("c service ps web", r"\_ notes_web.2")?;
    one.ok("c stack logs web; c service scale --timeout 2m web=2")?;
    one.fails("c build db", "deploy --only db")?;
    for deleting in ["service rm web", "volume rm data", "stop db"] {
        one.fails(&format!("c {deleting}"), "takes no short names")?;
    }
    one.fails("c stack rollback --data --yes", "<STACK>")
}

fn own_names_come_first(one: Shell<'_>, two: Shell<'_>) -> Result<()> {
    two.ok("c run --name db busybox:1 echo single")?;
    one.prints("c logs db", "single")?;
    one.ok(
        "c service create -d --name web --replicas 0 busybox:1; c volume create --node node1 data",
    )?;
    one.ok("test $(c service inspect web | jq -r '.[].spec.name') = web")?;
    one.ok("test $(c volume inspect data | jq -r '.[].name') = data")
        .map(drop)
}

#[test]
fn commands_find_the_stack_of_their_folder() {
    in_lab(1, |[one, two]| {
        one.write(STACK)?;
        one.ok("c deploy")?;
        one.fails("c deploy web", "second copy of stack notes")?;
        one.ok("COMPOSE_PROJECT_NAME=web c deploy --plan web")?;
        one.prints("c deploy --plan staging", "a new stack beside notes")?;
        one.fails("c backup notes_data", "clusterctl volume backup notes_data")?;
        one.fails("c restore data", "clusterctl volume restore notes_data")?;
        short_names(one)?;
        own_names_come_first(one, two)
    });
}

#[test]
fn an_override_file_is_named_with_its_ports_and_mounts() {
    in_lab(1, |[node]| {
        node.write("services: {web: {build: app}}")?;
        node.ok("mkdir app; echo 'FROM busybox:1' >app/Dockerfile")?;
        node.ok("echo 'services: {web: {ports: [5678:5678], volumes: [./app:/app]}}' >compose.override.yml")?;
        contains(
            &node.ok("c deploy --plan s")?,
            &[
                "Using compose.yml and compose.override.yml",
                "publishes port 5678 of s_web",
                "mounts ./app over /app",
                "-c compose.yml",
            ],
        )?;
        let chosen = node.ok("c deploy --plan -c compose.yml -c compose.override.yml s")?;
        ensure!(!chosen.contains("for development"), "{chosen}");
        Ok(())
    });
}

#[test]
fn deploy_passes_its_options_to_the_builds() {
    in_lab(1, |[node]| {
        node.write(
            "services: {web: {<<: *idle, image: web, build: {context: app, args: {V: file}}}}",
        )?;
        let dockerfile = "FROM busybox:1
            ARG V
            COPY --chown=absent:7 Dockerfile /
            RUN echo $V $(stat -c %u:%g /Dockerfile) $(cat /proc/sys/kernel/random/uuid) >/built";
        node.ok(&format!("mkdir app; echo '{dockerfile}' >app/Dockerfile"))?;

        node.prints("c deploy --build-arg V=option s", "no user absent")?;
        let first = node.ok("c exec s_web cat /built")?;
        contains(&first, &["option 0:7"])?;

        node.ok("V=option c deploy --no-cache --build-arg V s")?;
        let second = node.ok("c exec s_web cat /built")?;
        ensure!(second.starts_with("option") && second != first, "{second}");
        Ok(())
    });
}
