//! Networks of single containers through `docker`: local ones, published ports, and attachable overlay networks.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, Node, Output, paths, wait_for};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);

/// Functions for the scripts:
/// - `serve NAME OPTIONS` starts a container that sends its name to each client of port 80.
/// - `ask CONTAINER HOST [PORT]` connects from a container, `get HOST PORT` from the node.
/// - `blocked CONTAINER HOST [PORT]` succeeds if the container gets no answer.
/// - `addr CONTAINER NETWORK` prints an address.
const FUNCTIONS: &str = r#"
serve() {
    docker run -d --stop-signal KILL --name "$@" busybox:1 nc -ll -p 80 -e echo "$1" >/dev/null
    docker exec "$1" sh -c 'until nc 127.0.0.1 80; do usleep 20000; done' >/dev/null 2>&1
}
ask() { docker exec "$1" nc -w 20 "$2" "${3:-80}"; }
blocked() { docker exec "$1" sh -c "! nc -w 1 $2 ${3:-80}"; }
get() { timeout 20 bash -c "cat </dev/tcp/$1/$2"; }
addr() { docker inspect -f "{{.NetworkSettings.Networks.$2.IPAddress}}" "$1"; }
"#;

struct Shell<'a>(Node<'a>);

impl<'a> Shell<'a> {
    fn with_images(node: Node<'a>, images: &[&str]) -> Result<Self> {
        for image in images {
            let archive = paths::image(image)?.display().to_string();
            node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
        }
        Ok(Self(node))
    }

    fn run(&self, script: &str) -> Result<Output> {
        self.0.run([
            "bash",
            "-ec",
            &format!("export LC_ALL=C{FUNCTIONS}{script}"),
        ])
    }

    /// Returns the words that a script prints, separated by single spaces.
    fn ok(&self, script: &str) -> Result<String> {
        let Output {
            status,
            stdout,
            stderr,
            ..
        } = self.run(script)?;
        ensure!(status.success(), "`{script}` failed: {stdout}{stderr}");
        Ok(stdout.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    fn prints(&self, script: &str, expected: &str) -> Result<()> {
        let output = self.ok(script)?;
        ensure!(
            output == expected,
            "`{script}` printed {output:?}, not {expected:?}"
        );
        Ok(())
    }

    fn soon_prints(&self, script: &str, expected: &str) -> Result<()> {
        wait_for(script, LIMIT, || {
            self.prints(script, expected).map(|()| true)
        })
    }

    fn refuses(&self, script: &str, reason: &str) -> Result<()> {
        let output = self.run(script)?;
        ensure!(
            !output.success() && output.stderr.contains(reason),
            "`{script}`: {}",
            output.stderr
        );
        Ok(())
    }

    fn restart_daemon(&self) -> Result<()> {
        self.0.kill()?;
        self.0.start()?;
        self.soon_prints("docker ps >/dev/null", "")
    }
}

#[test]
fn local_networks_work_with_and_without_a_cluster() {
    let lab = Lab::builder().nodes(2).init(false).up().expect("a lab");
    lab.passes(local_networks(&lab));
}

fn local_networks(lab: &Lab) -> Result<()> {
    let node = Shell::with_images(lab.node(1), &["busybox"])?;
    let outside = Shell::with_images(lab.node(2), &["busybox"])?;
    outside.ok("serve far -p 9000:80")?;
    names_and_isolation(&node, &outside)?;
    published_ports(&node, &outside)?;
    changes_while_running(&node)?;
    refusals(&node)?;
    parallel_starts(&outside)?;

    let (own, far) = (node.0.address(), outside.0.address());
    let still_works = || {
        node.prints(
            &format!("ask web store; get 127.0.0.1 8080; ask db {far} 9000; ask db {own} 8080"),
            "db web far web",
        )?;
        outside.prints(&format!("get {own} 8080"), "web")
    };
    node.restart_daemon()?;
    still_works()?;
    node.refuses("docker run --rm -p 8080:80 busybox:1 true", "container web")?;
    node.ok(&format!("clusterctl init --advertise-addr {own}"))?;
    still_works()?;
    node.ok("clusterctl leave --force")?;
    still_works()?;
    node.restart_daemon()?;
    node.prints("docker ps --format {{.Names}} | sort", "db moved vault web")?;

    node.ok("docker rm -f $(docker ps -aq)")?;
    node.prints(
        "docker network prune -f --filter label=tier",
        "Deleted Networks: back",
    )?;
    node.ok(&format!(
        "clusterctl init --advertise-addr {own}; clusterctl leave --force"
    ))?;
    node.prints(
        "nft list ruleset; ls /run/clusterd/sandboxes; ip -o link | sed -n /clg/p",
        "",
    )
}

fn names_and_isolation(node: &Shell, outside: &Shell) -> Result<()> {
    node.prints(
        "docker network ls --format {{.Name}}:{{.Driver}}",
        "bridge:bridge host:host none:null",
    )?;
    node.ok("docker network create --subnet 172.20.5.0/24 --gateway 172.20.5.254 --ip-range 172.20.5.64/26 \
            --label tier=2 -o com.docker.network.driver.mtu=1400 back
        docker network create --internal closed
        serve db --network back --network-alias store
        serve web --network back --ip 172.20.5.9 -p 8080:80
        serve plain -p 127.0.0.1::80
        serve vault --network closed")?;
    node.prints(
        "addr db back; get 172.20.5.9 80; docker exec db cat /sys/class/net/eth0/mtu",
        "172.20.5.64 web 1400",
    )?;
    node.prints(
        "for name in db store db.back $(docker ps -qf name=db); do ask web $name; done",
        "db db db db",
    )?;
    node.prints("docker network inspect back -f '{{range .Containers}}{{println .Name .IPv4Address}}{{end}}' | sort", "db 172.20.5.64/24 web 172.20.5.9/24")?;
    let (own, far) = (node.0.address(), outside.0.address());
    node.prints(
        &format!("ask plain {far} 9000; get $(addr vault closed) 80"),
        "far vault",
    )?;
    node.ok(&format!(
        "blocked plain 172.20.5.64; blocked vault {far} 9000; blocked vault {own} 8080"
    ))?;
    outside.ok(&format!(
        "ip route add 172.20.5.0/24 via {own}; blocked far 172.20.5.64; ip route del 172.20.5.0/24"
    ))?;
    node.prints(
        "docker run --rm --network none busybox:1 ip -o -4 addr | awk '{print $2}'",
        "lo",
    )
}

fn published_ports(node: &Shell, outside: &Shell) -> Result<()> {
    let own = node.0.address();
    for filters in [0, 1] {
        // With this setting, which needs a kernel module, packets within a bridge pass the host's rules too.
        node.ok(&format!(
            "echo {filters} > /proc/sys/net/bridge/bridge-nf-call-iptables || true"
        ))?;
        node.prints(&format!("for from in web db plain; do ask $from {own} 8080; done; get 127.0.0.1 8080; get {own} 8080"), "web web web web web")?;
    }
    let chosen = node.ok("docker port plain 80 | sed s/127.0.0.1://")?;
    node.prints(&format!("get 127.0.0.1 {chosen}"), "plain")?;
    outside.refuses(&format!("get {own} {chosen}"), "refused")
}

fn changes_while_running(node: &Shell) -> Result<()> {
    node.prints(
        "docker network connect --alias guest back plain; ask db guest",
        "plain",
    )?;
    node.prints("docker rename plain moved; ask db moved", "plain")?;
    node.prints(
        "docker network disconnect bridge moved; get $(docker port moved 80 | tr : ' ')",
        "plain",
    )?;
    node.ok("docker network disconnect back moved; blocked moved 172.20.5.64")?;
    node.ok("docker restart db web")?;
    node.soon_prints("get 172.20.5.64 80; get 127.0.0.1 8080", "db web")
}

fn refusals(node: &Shell) -> Result<()> {
    for (command, reason) in [
        ("network create back", "already exists"),
        (
            "network create --subnet 172.20.0.0/16 wide",
            "of network back",
        ),
        ("network create -d macvlan lan", "driver macvlan"),
        (
            "network create -o com.docker.network.host_ipv4=172.20.0.9 red",
            "host_ipv4",
        ),
        ("network create -d overlay wide", "no cluster"),
        ("network rm back", "active endpoints"),
        ("network rm bridge", "pre-defined"),
        (
            "run --rm --network back --ip 172.20.5.9 busybox:1 true",
            "belongs to web",
        ),
        (
            "run --rm -p 127.0.0.1:8080:80 busybox:1 true",
            "container web",
        ),
    ] {
        node.refuses(&format!("docker {command}"), reason)?;
    }
    Ok(())
}

fn parallel_starts(node: &Shell) -> Result<()> {
    node.ok(
        "seq 50 | xargs -P 50 -I N docker run -d -l many -p 80 busybox:1 nc -ll -p 80 -e echo N",
    )?;
    node.soon_prints(
        r"for port in $(docker ps -f label=many --format {{.Ports}} | sed 's/->.*//; s/.*://'); do
            get 127.0.0.1 $port
        done | sort -u | wc -l",
        "50",
    )?;
    node.ok("docker rm -f $(docker ps -qf label=many)")
        .map(drop)
}

#[test]
fn containers_and_services_meet_on_an_attachable_network() {
    let lab = Lab::builder().nodes(2).up().expect("a lab");
    lab.passes(attachable_network(&lab));
}

fn attachable_network(lab: &Lab) -> Result<()> {
    let manager = Shell::with_images(lab.node(1), &["busybox", "flask-redis"])?;
    let worker = Shell::with_images(lab.node(2), &["busybox", "redis"])?;
    let first = manager.0.address();
    manager.ok("docker network create -d overlay --attachable --label course demo; docker network create -d overlay private")?;
    worker.prints(
        "docker network ls -f label=course --format {{.Name}}:{{.Scope}}",
        "demo:swarm",
    )?;
    worker.refuses(
        "docker run --rm --network private busybox:1 true",
        "not manually attachable",
    )?;
    worker.refuses("docker network rm private", "worker")?;

    // The tutorial.
    worker.ok("docker run -d --name redis --network demo redis:7")?;
    manager.ok(
        "docker run -d --name flask --network demo -p 5000:5000 -e REDIS_HOST=redis flask-redis:1",
    )?;
    let page = format!("docker run --rm busybox:1 wget -qO- {first}:5000 | cut -d! -f1");
    worker.soon_prints(&page, "Hello Container World")?;
    manager.refuses("docker network rm demo", "used by container")?;

    manager.ok("clusterctl service create --name api --network demo --constraint node.hostname==node1 -p 7000:80 \
        --stop-grace-period 1s busybox:1 nc -ll -p 80 -e echo api")?;
    worker.ok("serve single -p 8080:80; docker network connect --alias peer demo single")?;
    let second = worker.0.address();
    let both_ways = || {
        worker.soon_prints(
            &format!("ask single api; ask single tasks.api; ask single {second} 7000"),
            "api api api",
        )?;
        manager.soon_prints("clusterctl exec api.1 nc -w 20 peer 80", "single")
    };
    both_ways()?;
    worker.refuses("docker run --rm -p 7000:80 busybox:1 true", "a service")?;
    worker.restart_daemon()?;
    both_ways()?;

    // A container that ends while no manager runs loses its address afterwards.
    let holders =
        "clusterctl network inspect demo | grep -oE '\"(flask|redis|single)\"' | tr -d '\"' | sort";
    manager.prints(holders, "flask redis single")?;
    manager.0.stop()?;
    worker.prints("docker rm -f redis; ask single api", "redis api")?;
    manager.0.start()?;
    manager.soon_prints(holders, "flask single")?;

    worker.ok("clusterctl leave")?;
    manager.prints(&format!("get {second} 8080"), "single")?;
    manager.ok("docker rm -f flask; clusterctl service rm api")?;
    manager.soon_prints("docker network rm demo", "demo")
}
