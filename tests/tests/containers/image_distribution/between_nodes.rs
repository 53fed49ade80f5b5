//! A cluster without a registry.

use super::User;
use anyhow::{Result, ensure};
use cluster_tests::Lab;

// Nothing listens on this port.
const BASE: &str = "127.0.0.1:1/base";
const APP: &str = "127.0.0.1:1/app";
const DEPLOY: &str = "clusterctl deploy -d -c stack.yml s 2>&1";

#[test]
fn an_image_of_one_node_runs_on_all_and_a_newer_one_rolls_out() {
    let lab = Lab::builder().nodes(3).up().expect("a lab");
    lab.passes(scenario(&lab));
}

fn scenario(lab: &Lab) -> Result<()> {
    let temp = tempfile::tempdir()?;
    let dir = temp.path();
    let [one, two, three] = [1, 2, 3].map(|n| User {
        node: lab.node(n),
        dir,
    });
    let deploys =
        |id: &str| one.prints_soon(&format!("{DEPLOY}; clusterctl service ls"), &id[7..19]);
    let deploy = "{replicas: 6, update_config: {parallelism: 0, monitor: 0s}}";
    std::fs::write(
        dir.join("stack.yml"),
        format!("services: {{web: {{image: '{APP}', deploy: {deploy}}}}}"),
    )?;

    let base = one.load_busybox(BASE)?;
    let first = one.build(BASE, APP, 1)?;
    deploys(&first)?;
    one.sees_version("s_web", 1, 6)?;
    one.prints(DEPLOY, "unchanged service s_web")?;
    three.prints_soon(&format!("docker pull {BASE}"), "another node")?;
    ensure!(three.id_of(BASE)? == base);
    three.fails("docker pull 127.0.0.1:1/none", "Connection refused")?;

    // The base comes from other nodes. Neither scaling nor another setting changes the image.
    let second = two.build(BASE, APP, 2)?;
    one.ok("clusterctl service scale -d s_web=7; docker service scale -d s_web=8")?;
    one.ok("clusterctl service update -d --label-add a=b s_web; docker service update -d --label-add c=d s_web")?;
    one.sees_version("s_web", 1, 8)?;
    one.prints("clusterctl service ls", &first[7..19])?;
    one.prints_soon("clusterctl deploy --plan -c stack.yml s", &second)?;
    deploys(&second)?;
    one.sees_version("s_web", 2, 6)?;

    // Without `exec` for workers, their names don't count.
    let third = two.build(BASE, APP, 3)?;
    one.ok("clusterctl cluster update --worker-exec=false")?;
    one.prints(DEPLOY, "unchanged service s_web")?;
    one.ok("clusterctl cluster update --worker-exec=true")?;
    let update = format!("docker service update -d --image {APP} s_web; clusterctl service ls");
    one.prints_soon(&update, &third[7..19])?;

    two.ok(&format!("docker tag {APP} {APP}:run"))?;
    three.prints_soon(
        &format!("docker run --rm {APP}:run cat /version"),
        "version-3",
    )?;

    three.node.drop_packets_from(&[one.node.address()])?;
    deploys(&one.build(BASE, APP, 4)?)
}
