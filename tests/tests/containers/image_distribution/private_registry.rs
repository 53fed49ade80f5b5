//! A registry that demands an account.

use super::registry::{PASSWORD, Registry};
use super::{LIMIT, User};
use anyhow::{Result, ensure};
use api::proto::{ListServicesRequest, control_client::ControlClient};
use cluster_tests::{Lab, wait_for};
use std::fs;
use std::path::Path;

/// Second address of node1, for which the registry has no certificate.
const INSECURE: &str = "192.0.2.5";
const HELPER: &str = r#"#!/bin/sh
case $1 in
store) cat > kept ;;
erase) rm kept ;;
list) echo '{}' ;;
get) cat kept 2> /dev/null || { echo credentials not found in native keychain; exit 1; } ;;
esac
"#;

#[test]
fn private_images_are_pushed_pulled_and_deployed() {
    let temp = tempfile::tempdir().expect("a folder");
    let certs = format!("--certs-dir={}/certs.d", temp.path().display());
    let lab = Lab::builder()
        .nodes(3)
        .clusterd_arg(certs)
        .clusterd_arg(format!("--insecure-registry={INSECURE}:5000"))
        .up()
        .expect("a lab");
    lab.passes(scenario(&lab, temp.path()));
}

fn scenario(lab: &Lab, dir: &Path) -> Result<()> {
    let [one, two] = [1, 2].map(|n| User {
        node: lab.node(n),
        dir,
    });
    let registry = Registry::start(&one)?;
    let host = &registry.host;
    one.fails(&format!("docker pull {host}/app"), "certs.d")?;
    one.fails(
        &format!("clusterctl pull --plain-http {host}/app"),
        "clusterctl login",
    )?;
    one.ok(&format!("ip addr add {INSECURE} dev lo"))?;
    one.ok(&login("docker", &format!("{INSECURE}:5000")))?;
    one.ok(&format!(
        "mkdir -p certs.d/{host} node2; cp ca.crt certs.d/{host}"
    ))?;
    tutorial(&one, "docker", host)?;

    fs::write(dir.join("helper"), HELPER)?;
    two.ok(r#"install helper docker-credential-test; echo '{"credsStore": "test"}' > node2/config.json"#)?;
    tutorial(&two, "clusterctl", host)?;

    two.ok(&format!(
        r#"echo '{{"credHelpers": {{"{host}": "test"}}}}' > node2/config.json"#
    ))?;
    // Each command line reads the other's login.
    one.ok(&login("clusterctl", host))?;
    two.ok(&login("docker", host))?;
    deploys(&one, &two, registry)
}

fn login(cli: &str, host: &str) -> String {
    format!("echo {PASSWORD} | {cli} login -u me --password-stdin {host}")
}

/// Tags, pushes, removes and pulls `HOST/CLI`. No node has the image afterwards.
fn tutorial(user: &User<'_>, cli: &str, host: &str) -> Result<()> {
    let (base, name) = (format!("{host}/base"), format!("{host}/{cli}"));
    let id = user.load_busybox(&base)?;
    user.fails(&format!("{cli} push {name}"), "No such image")?;
    user.ok(&format!("{cli} tag {base} {name}"))?;
    user.fails(&format!("{cli} push {name}"), "clusterctl login")?;
    user.fails(
        &format!("{cli} login -u me -p wrong {host}"),
        "check the user name",
    )?;
    user.ok(&login(cli, host))?;
    user.prints(&format!("{cli} push {name} 2>&1"), "Pushed")?;
    user.prints(&format!("{cli} push {name} 2>&1"), "Layer already exists")?;
    user.prints(
        &format!("docker image inspect {name}"),
        &format!("{name}@sha256:"),
    )?;
    user.ok(&format!("{cli} rmi {base} {name}"))?;
    user.prints(&format!("{cli} pull {name} 2>&1"), "Downloaded newer image")?;
    user.prints(&format!("{cli} pull {name} 2>&1"), "Image is up to date")?;
    ensure!(user.id_of(&name)? == id);
    user.fails(&format!("{cli} pull {name}:none"), "has no image")?;
    user.ok(&format!("{cli} rmi {name}; {cli} logout {host}"))?;
    user.fails(&format!("{cli} pull {name}"), "clusterctl login")
}

fn deploys(manager: &User<'_>, worker: &User<'_>, registry: Registry) -> Result<()> {
    let [base, app] = ["docker", "app"].map(|name| format!("{}/{name}", registry.host));
    // Leaves the image in the registry only, and returns the start of its digest.
    let publish = |version| {
        manager.build(&base, &app, version)?;
        if version == 1 {
            manager.prints(&format!("docker push {app}"), "Mounted from")?;
        }
        let pushed = manager.ok(&format!("clusterctl push --format json {app}"))?;
        manager.ok(&format!("docker rmi {app} {base}; docker image prune -f"))?;
        let pushed: serde_json::Value = serde_json::from_str(&pushed)?;
        anyhow::Ok(pushed["digest"].as_str().unwrap_or_default()[..19].to_owned())
    };
    let settings = "pull_policy: '${POLICY}', deploy: {mode: global, update_config: {parallelism: 0, monitor: 0s}}";
    fs::write(
        manager.dir.join("stack.yml"),
        format!("services: {{web: {{image: '{app}', {settings}}}}}"),
    )?;
    let deploy = |policy| {
        format!("POLICY={policy} clusterctl deploy -d -c stack.yml s 2>&1; clusterctl service ls")
    };

    let first = publish(1)?;
    let downloads = |count| {
        wait_for(format!("{count} downloads"), LIMIT, || {
            Ok(registry.layer_downloads()? >= count)
        })
    };
    downloads(3)?;
    let pending = format!(
        "clusterctl service create -d --constraint node.hostname==none {app}; clusterctl service ls"
    );
    manager.prints_soon(&pending, &first)?;
    manager.ok("POLICY=never clusterctl deploy -d -c stack.yml never")?;
    manager.prints_soon(
        "clusterctl service ps --format json never_web",
        "forbids pulling",
    )?;
    manager.ok("clusterctl stack rm never")?;
    manager.ok(&deploy("missing"))?;
    manager.sees_version("s_web", 1, 3)?;
    downloads(4)?;
    // A second node pulls if the first one answers the leader too late.
    ensure!(registry.layer_downloads()? < 6, "each node has pulled");

    let second = publish(2)?;
    manager.prints(&deploy("missing"), "unchanged service s_web")?;
    manager.prints(
        &deploy("missing"),
        "use `clusterctl deploy --pull`, or set `pull_policy: always`",
    )?;
    manager.prints_soon(&deploy("missing").replace(" -d ", " -d --pull "), &second)?;
    manager.prints(&deploy("missing"), &second)?;
    manager.sees_version("s_web", 2, 3)?;

    let third = publish(3)?;
    manager.prints_soon(&deploy("always"), &third)?;
    other_platform(manager, &registry.host)?;
    manager.ok(&format!("docker service create -d --with-registry-auth --name d --constraint node.hostname==node3 {app}"))?;
    manager.sees_version("d", 3, 1)?;
    worker.ok(&format!("clusterctl pull {base}"))?;
    ensure!(!shows_credentials(manager)?);

    drop(registry);
    let stack = "clusterctl deploy -d -c stack.yml s";
    for command in [
        format!("POLICY=always {stack}"),
        format!("POLICY=missing {stack} --pull"),
        "clusterctl service update -d --force s_web".to_owned(),
    ] {
        manager.fails(&command, "so nothing was changed")?;
    }
    manager.prints(&deploy("missing"), "service s_web")
}

/// Publishes `app` in an index that lacks the manager's platform. The manager still describes and resolves it.
fn other_platform(manager: &User<'_>, host: &str) -> Result<()> {
    let curl = format!("curl -fsS --noproxy '*' --cacert ca.crt -u me:{PASSWORD}");
    let (url, types) = (
        format!("https://{host}/v2/app/manifests"),
        "application/vnd.docker.distribution.manifest",
    );
    let digest_of = |file| manager.ok(&format!("echo sha256:$(sha256sum < {file} | cut -c -64)"));
    manager.ok(&format!(
        "{curl} -H 'Accept: {types}.v2+json' -o manifest {url}/latest"
    ))?;
    let index = serde_json::json!({
        "schemaVersion": 2,
        "mediaType": format!("{types}.list.v2+json"),
        "manifests": [{
            "mediaType": format!("{types}.v2+json"),
            "digest": digest_of("manifest")?,
            "size": fs::metadata(manager.dir.join("manifest"))?.len(),
            "platform": {"os": "linux", "architecture": "s390x"},
        }],
    });
    fs::write(manager.dir.join("index"), index.to_string())?;
    manager.ok(&format!(
        "{curl} -H 'Content-Type: {types}.list.v2+json' -T index {url}/s390x"
    ))?;
    let create = "service create -d --constraint node.hostname==none";
    let image = format!("{host}/app:s390x");
    let digest = digest_of("index")?;
    let (start, list) = (&digest[7..19], "clusterctl service ls");
    manager.prints_soon(&format!("clusterctl {create} {image}; {list}"), start)?;
    // `docker` takes the digest from `/distribution`.
    let inspect = format!("docker service inspect $(docker {create} --with-registry-auth {image})");
    manager.prints(&inspect, &format!("app:s390x@{digest}"))
}

#[tokio::main(flavor = "current_thread")]
async fn shows_credentials(user: &User<'_>) -> Result<bool> {
    let mut client = ControlClient::new(
        tonic::transport::Endpoint::new(format!("unix://{}", user.node.socket()?.display()))?
            .connect()
            .await?,
    );
    let rows = client
        .list_services(ListServicesRequest::default())
        .await?
        .into_inner()
        .services;
    let mut specs = rows
        .into_iter()
        .filter_map(|row| row.service)
        .flat_map(|service| [service.spec, service.previous])
        .flatten();
    Ok(specs.any(|spec| spec.registry_auth.is_some()))
}
