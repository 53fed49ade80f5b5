//! Deploys `vagrant/examples/wordpress.yml`: a page on one host, its database on the other.

use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, paths, wait_for};

const LIMIT: Duration = Duration::from_secs(60);
const FILE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../vagrant/examples/wordpress.yml"
);

/// Returns the answer to a GET request on port 8080, headers included.
fn get(address: Ipv4Addr, path: &str) -> Result<String> {
    let limit = Duration::from_secs(10);
    let mut stream = TcpStream::connect_timeout(&SocketAddr::from((address, 8080)), limit)?;
    stream.set_read_timeout(Some(limit))?;
    write!(
        stream,
        "GET {path} HTTP/1.0\r\nHost: {address}:8080\r\n\r\n"
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

#[test]
fn the_tutorials_wordpress_page_uses_a_database_on_another_host() {
    let lab = Lab::builder().nodes(2).up().expect("a lab");
    lab.passes(serves_its_installation_page(&lab));
}

fn serves_its_installation_page(lab: &Lab) -> Result<()> {
    for node in lab.nodes() {
        for image in ["wordpress", "mariadb"] {
            let archive = paths::image(image)?.display().to_string();
            node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
        }
    }
    let node1 = lab.node(1);
    node1.run_ok(["clusterctl", "deploy", "-c", FILE, "blog"])?;

    let tasks = node1.run_json(["clusterctl", "stack", "ps", "blog", "--format", "json"])?;
    let tasks = tasks.as_array().context("no JSON list")?;
    let hosts: BTreeMap<_, _> = tasks
        .iter()
        .filter_map(|task| Some((task["name"].as_str()?, task["hostname"].as_str()?)))
        .collect();
    let (page, database) = (hosts["blog_wordpress.1"], hosts["blog_mysql.1"]);
    ensure!(
        tasks.len() == 2 && page != database,
        "one task each, on different hosts: {hosts:?}"
    );

    // Every node accepts the published port.
    for address in lab.nodes().map(|node| node.address()) {
        wait_for("the page redirects to the installation", LIMIT, || {
            let answer = get(address, "/")?;
            let location = format!("Location: http://{address}:8080/wp-admin/install.php");
            ensure!(answer.contains(&location), "{answer}");
            Ok(true)
        })?;
    }
    let address = node1.address();
    wait_for("the installation page", LIMIT, || {
        let form = get(address, "/wp-admin/install.php")?;
        ensure!(
            form.contains("<title>WordPress &rsaquo; Installation</title>"),
            "not the installation page: {form}"
        );
        Ok(true)
    })?;
    node1
        .run_ok(["clusterctl", "stack", "rm", "blog"])
        .map(drop)
}
