//! Features of the single clients.

use super::project::Project;
use anyhow::{Result, ensure};
use cluster_tests::Lab;

const DOCKERFILE: &str =
    "FROM busybox:1\nARG WORD\nRUN echo $WORD >/word\nCMD [\"sleep\", \"100000\"]";

pub fn python_clients(lab: &Lab) -> Result<()> {
    let project = Project::new(lab, DOCKERFILE)?;
    project.write(
        "build.py",
        "import docker\nprint(docker.from_env().images.build(path='.', tag='py')[0].tags)",
    )?;
    ensure!(project.run("/usr/bin/python3 build.py")? == "['py:latest']");
    project.write(
        "docker-compose.yml",
        "services: {web: {image: composed, build: {context: ., args: [WORD=a]}}}",
    )?;
    project.run(
        "COMPOSE_DOCKER_CLI_BUILD=0 docker-compose -p shop build; docker image inspect composed",
    )?;
    Ok(())
}

/// node2 gets the base image from node1.
pub fn secrets_on_another_node(lab: &Lab) -> Result<()> {
    let dockerfile = "
        FROM busybox:1
        RUN --mount=type=secret,id=a,required --mount=type=secret,id=b,env=B test $(cat /run/secrets/a)$B = onetwo
        RUN test ! -e /run/secrets/a -a -z \"$B\"";
    let project = Project::new(lab, dockerfile)?;
    project.write("a.txt", "one")?;
    project.fails("clusterctl build .", "the secret a is missing")?;
    let id = project
        .run("V=two clusterctl build --node node2 --secret id=a,src=a.txt --secret id=b,env=V .")?;
    lab.node(2)
        .run_ok(["docker", "image", "inspect", &id])
        .map(drop)
}

pub fn deploy_builds(lab: &Lab) -> Result<()> {
    let stack = "
services:
  web:
    build: {args: [WORD]}
    stop_signal: SIGKILL
    deploy:
      placement: {constraints: [node.hostname==node2]}
      update_config: {monitor: 1s}";
    let project = Project::new(lab, DOCKERFILE)?;
    project.write(
        "compose.yaml",
        "services: {web: {build: ., image: '127.0.0.1:5999/web'}}",
    )?;
    for (option, warns) in [("", false), ("--no-build", true)] {
        let plan = project.run(&format!("clusterctl deploy --plan {option} shop 2>&1"))?;
        ensure!(plan.contains("shop_web can't start") == warns, "{plan}");
    }
    project.write("compose.yaml", stack)?;
    for (word, change) in [("one", "created"), ("one", "unchanged"), ("two", "updated")] {
        let output = project.run(&format!("WORD={word} clusterctl deploy shop 2>&1"))?;
        ensure!(
            output.contains(&format!("{change} service shop_web")),
            "{output}"
        );
        ensure!(project.run("clusterctl exec shop_web cat /word")? == word);
    }
    project.write("Dockerfile", "FROM busybox:1\nRUN false")?;
    project.fails("clusterctl deploy shop", "nothing was deployed")?;
    project
        .run("clusterctl deploy --detach --no-build shop")
        .map(drop)
}
