//! Tests of the lab itself.

use std::{path::Path, time::Duration};

use anyhow::{Result, ensure};
use cluster_tests::{
    Lab,
    lab::{Options, down, links, links::Cut, record, record::Record, up},
    paths, procfs,
    procfs::ProcessId,
    shell::in_lab,
    wait_for,
};

/// Creates a lab without clusterd.
fn bare(nodes: usize) -> Lab {
    Lab::builder()
        .nodes(nodes)
        .start(false)
        .up()
        .expect("a lab")
}

fn reaches(lab: &Lab, from: usize, to: &str) -> bool {
    let words = ["busybox", "ping", "-c1", "-W1", to];
    lab.node(from).run(words).expect("busybox runs").success()
}

/// Checks that the machine has no trace of a lab.
fn assert_removed(record: &Record) {
    assert!(!links::exists(&record.link), "link {} is left", record.link);
    assert!(
        !record.dir().expect("a folder").exists(),
        "the folder is left"
    );
    let holders: Vec<ProcessId> = record.nodes.iter().filter_map(|n| n.holder).collect();
    assert!(holders.iter().all(|h| !h.is_alive()), "a holder is left");
}

#[test]
fn nodes_have_names_and_addresses_and_can_connect() {
    let lab = bare(3);
    for (number, node) in (1..).zip(lab.nodes()) {
        assert_eq!(
            node.run_ok(["hostname"]).expect("hostname").trim(),
            format!("node{number}")
        );
    }
    assert!(reaches(&lab, 1, "node2") && reaches(&lab, 3, "node1"));
    assert!(reaches(
        &lab,
        2,
        &lab.host_address().expect("address").to_string()
    ));
    let own = lab.node(1).run_ok(["ls", "/sys/class/net"]).expect("ls");
    assert_eq!(own.split_whitespace().collect::<Vec<_>>(), ["eth0", "lo"]);
}

#[test]
fn nodes_share_no_state() {
    let lab = bare(2);
    for dir in [
        "/var/lib/clusterd",
        "/run/clusterd",
        "/run/netns",
        "/run",
        "/srv",
        "/home",
        "/mnt",
        "/opt",
    ] {
        lab.node(1)
            .run_ok(["touch", &format!("{dir}/mine")])
            .expect("touch");
        let other = lab.node(2).run_ok(["ls", dir]).expect("ls");
        assert!(other.lines().all(|name| name != "mine"), "{dir} is shared");
        assert!(
            !Path::new(dir).join("mine").exists(),
            "{dir} is the machine's"
        );
    }
}

#[test]
fn tools_and_labs_below_a_nodes_own_folders_stay_reachable() -> Result<()> {
    // A node stands in for the machine, whose folders must not change.
    let machine = bare(1);
    let script = r#"
        mkdir -p /opt/tool/bin /opt/tool/lib /opt/linked /opt/hidden /home/builder/debug /home/builder/images
        echo 'cat /opt/tool/lib/text' | tee /opt/tool/bin/tool >/opt/linked/program
        chmod +x /opt/tool/bin/tool /opt/linked/program
        ln -s /opt/linked/program /opt/tool/bin/linked
        echo works >/opt/tool/lib/text
        cp "$(command -v lab)" /home/builder/debug
        export PATH=/home/builder/debug:/opt/tool/bin:$PATH CLUSTER_LAB_DIR=/mnt/inner-labs
        lab up --name inner --nodes 1 --no-clusterd
        lab reboot --name inner node1
        lab run --name inner node1 -- sh -ec 'tool; linked; test ! -e /opt/hidden; touch /srv/own
            ls /home/builder/debug/lab /home/builder/images /mnt/inner-labs/inner/node1/srv/own "$0" >&2' "$0""#;
    let node = machine.node(1);
    let output = node.run_ok(["sh", "-ec", script, env!("CARGO_MANIFEST_DIR")])?;
    assert_eq!(output, "works\nworks\n");
    Ok(())
}

#[test]
fn a_reboot_keeps_only_the_disk() -> Result<()> {
    let lab = bare(2);
    let sh = |number, script| lab.node(number).run_ok(["sh", "-ec", script]);
    let sleeper = |number| -> Result<ProcessId> {
        let pid = sh(number, "unshare -mn sleep 100000 >/dev/null 2>&1 & echo $!")?;
        Ok(ProcessId::of(pid.trim().parse()?)?)
    };
    let (other, own) = (sleeper(1)?, sleeper(2)?);
    let change = "mkdir /mnt/memory; mount -t tmpfs none /mnt/memory; ip link add extra type bridge
        for dir in /srv /home /mnt /opt /var/lib/clusterd /run /run/clusterd /mnt/memory; do touch $dir/file; done";
    sh(2, change)?;
    lab.node(2).reboot()?;
    assert!(other.is_alive() && !own.is_alive());
    let check = "for dir in /srv /home /mnt /opt /var/lib/clusterd; do ls $dir/file; done
        for path in /run/file /run/clusterd/file /mnt/memory/file /sys/class/net/extra; do test ! -e $path; done";
    sh(2, check)?;
    wait_for("node2 is reachable", Duration::from_secs(20), || {
        Ok(reaches(&lab, 1, "node2"))
    })?;

    lab.node(2).power_off()?;
    assert!(!reaches(&lab, 1, "node2"));
    let error = sh(2, "true").expect_err("the node is off");
    assert!(error.to_string().contains("lab reboot"), "{error}");
    lab.node(2).reboot()?;
    sh(2, check)?;
    let record = Record::find(&lab.record().name)?;
    drop(lab);
    assert_removed(&record);
    Ok(())
}

#[test]
fn a_shutdown_stops_containers_in_order_and_an_own_disk_is_kept() {
    cluster_tests::shell::on_own_disks(1, |[first, second]| {
        let device = "stat -c %d /var/lib/clusterd /srv | uniq";
        let (own, other) = (first.ok(device)?, second.ok(device)?);
        ensure!(own != other && own.lines().count() == 1, "{own}; {other}");
        let script =
            "trap 'sleep 1; echo stopped >/srv/end; exit' TERM; touch /srv/end; sleep 1000 & wait";
        let id = first.ok(&format!(
            "docker run -d -v /srv:/srv busybox:1 sh -c \"{script}\""
        ))?;
        first.prints_soon("ls", "end")?;
        first.0.shutdown()?;
        ensure!(first.run("true").is_err(), "the node is on");
        let has_cgroup = |root: &std::path::PathBuf| root.join("clusterd").join(&id).exists();
        ensure!(!cluster_tests::lab::cgroup_roots().iter().any(has_cgroup));
        first.0.reboot()?;
        first.prints("cat end", "stopped")
    });
}

#[test]
fn a_rebooted_node_has_a_new_boot_id_and_new_containers() {
    let lab = Lab::builder().up().expect("a lab");
    lab.passes(reboot_with_a_task(&lab));
}

fn reboot_with_a_task(lab: &Lab) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let image = paths::image("busybox")?.display().to_string();
    worker.run_ok(["clusterctl", "image", "load", "-i", &image])?;
    let create = "clusterctl service create --name idle --constraint node.hostname==node2 busybox:1 sleep 100000";
    manager.run_ok(create.split(' '))?;
    let tasks = manager.run_json("clusterctl service ps idle --format json".split(' '))?;
    let container = ProcessId::of(serde_json::from_value(tasks[0]["status"]["pid"].clone())?)?;
    let boot_id = || worker.run_ok(["cat", "/run/clusterd/instance"]);
    let before = boot_id()?;
    worker.reboot()?;
    ensure!(!container.is_alive(), "the container survived");
    wait_for("the service runs again", Duration::from_secs(90), || {
        Ok(worker
            .run(["clusterctl", "exec", "idle", "true"])?
            .success())
    })?;
    ensure!(boot_id()? != before, "the boot id is the same");
    Ok(())
}

#[test]
fn a_reboot_ends_a_paused_container() {
    in_lab(1, |[node]| {
        node.ok("docker run -d --name paused busybox:1 sleep 100000; docker pause paused")?;
        let pid = node.ok("docker inspect -f '{{.State.Pid}}' paused")?;
        let container = ProcessId::of(pid.parse()?)?;
        node.0.reboot()?;
        ensure!(!container.is_alive(), "the container survived");
        Ok(())
    });
}

#[test]
fn a_disconnected_node_is_unreachable_until_reconnected() {
    let lab = bare(2);
    for how in [Cut::Unplugged, Cut::Silent] {
        lab.node(2).cut(how).expect("cut");
        assert!(!reaches(&lab, 1, "node2"), "{how:?}");
        lab.node(2).heal().expect("heal");
        wait_for("node2 is reachable", Duration::from_secs(20), || {
            Ok(reaches(&lab, 1, "node2"))
        })
        .expect("healed");
    }
}

#[test]
fn nat_second_interfaces_and_mtus_survive_cuts_and_reboots() -> Result<()> {
    let options = Lab::builder().start(false).second_interface().neighbour();
    let lab = options.nat(1).mtu(2, 1_280).up()?;
    let (first, second) = (lab.node(1), lab.node(2));
    let private = first.cluster_address().to_string();
    let wait_until_connected = || {
        wait_for("node1 is reachable", Duration::from_secs(20), || {
            Ok(reaches(&lab, 2, "node1") && reaches(&lab, 2, &private))
        })
    };
    for node in [first, second] {
        node.reboot()?;
    }
    wait_until_connected()?;
    let own = first.run_ok(["ip", "-4", "-o", "addr"])?;
    ensure!(!own.contains(&first.address().to_string()), "{own}");
    ensure!(reaches(&lab, 1, lab.neighbour()?.name()));
    let mtus = second.run_ok(["sh", "-c", "cat /sys/class/net/eth?/mtu"])?;
    ensure!(mtus == "1280\n1280\n", "{mtus}");
    first.cut(Cut::Silent)?;
    ensure!(!reaches(&lab, 2, "node1") && !reaches(&lab, 2, &private));
    first.heal()?;
    wait_until_connected()
}

#[test]
fn down_removes_everything_after_a_crash_but_no_other_lab() {
    let (lab, other) = (bare(2), bare(1));
    // Processes like containers: with their own mounts and networks, and without a parent in the lab.
    let script = "setsid unshare -m -n sh -c 'sleep 100000 & sleep 100000' </dev/null >/dev/null 2>&1 &
        ip netns add inner; setsid nsenter --net=/run/netns/inner sleep 100000 </dev/null >/dev/null 2>&1 &";
    lab.node(1).run_ok(["sh", "-c", script]).expect("runs");
    let inside = || -> Vec<ProcessId> {
        let marker = format!(
            "cluster-lab:{}",
            lab.record().node_dir("node1").expect("a folder").display()
        );
        let all = procfs::processes().expect("processes");
        let ours = all
            .iter()
            .filter(|p| p.command == "sleep" && p.state != 'Z');
        let ours = ours.filter(|p| procfs::mounts(p.id.pid).iter().any(|m| m.source == marker));
        ours.map(|p| p.id).collect()
    };
    wait_for("three processes run", Duration::from_secs(20), || {
        Ok(inside().len() == 3)
    })
    .expect("they run");
    let left = inside();
    for node in lab.record().nodes.iter().filter_map(|n| n.holder) {
        node.signal(libc::SIGKILL).expect("kill");
    }
    let record = lab.record().clone();
    down(&record.name, false).expect("down");
    assert_removed(&record);
    assert!(left.iter().all(|s| !s.is_alive()), "a process is left");
    assert_eq!(
        other
            .node(1)
            .run_ok(["hostname"])
            .expect("the other lab still works")
            .trim(),
        "node1"
    );
    down(&record.name, false).expect("removing a removed lab succeeds");
}

#[test]
fn a_lab_whose_owner_has_ended_is_removed_by_the_next_lab() {
    let mut child = std::process::Command::new("true")
        .spawn()
        .expect("true runs");
    let pid = i32::try_from(child.id()).expect("a pid");
    let owner = ProcessId::of(pid).expect("not reaped yet");
    child.wait().expect("ends");
    let mut options = Options::new(
        format!("orphan-{}", std::process::id()),
        paths::bin_dir().expect("a folder"),
    );
    (options.start, options.init, options.owner) = (false, false, Some(owner));
    let orphan = up(&options, &|_| ()).expect("a lab");
    let _next = bare(1);
    assert_removed(&orphan);
}

#[test]
fn invalid_options_leave_nothing_behind() {
    let lab = bare(1);
    let name = format!("bad-{}", std::process::id());
    let mut options = Options::new(name.clone(), paths::bin_dir().expect("a folder"));
    (options.start, options.init) = (false, false);
    let refused = |change: &dyn Fn(&mut Options), reason: &str| {
        let mut changed = options.clone();
        change(&mut changed);
        let error = format!("{:#}", up(&changed, &|_| ()).expect_err(reason));
        assert!(error.contains(reason), "{error}");
        assert!(
            !record::all().expect("labs").contains(&name),
            "{reason}: a folder is left"
        );
    };
    refused(&|o| o.nodes = 0, "1 to 200 nodes");
    refused(&|o| o.managers = 3, "1 to 2 managers");
    refused(&|o| o.name = "No Name".into(), "invalid lab name");
    refused(&|o| o.subnet = Some(lab.record().subnet), "overlaps");
    refused(
        &|o| o.subnet = Some("10.213.0.0/29".parse().expect("a subnet")),
        "too small",
    );
    refused(
        &|o| o.bin_dir = "/nowhere".into(),
        "lab is missing in /nowhere",
    );
}

/// Without this, requests for unknown names time out. In the benchmarks, that made Docker Swarm four times slower.
#[test]
fn dns_requests_without_a_server_fail_immediately() {
    let lab = bare(1);
    let list = lab
        .node(1)
        .run_ok(["cat", "/etc/resolv.conf"])
        .expect("a resolv.conf");
    let server = list.split_whitespace().nth(1).expect("a server").to_owned();
    let pid = lab.node(1).holder_pid().expect("a holder");
    let unanswered = std::thread::spawn(move || {
        let namespace = std::fs::File::open(format!("/proc/{pid}/ns/net")).expect("a namespace");
        nix::sched::setns(&namespace, nix::sched::CloneFlags::CLONE_NEWNET).expect("enter");
        let query = || {
            let socket = std::net::UdpSocket::bind("0.0.0.0:0").expect("a socket");
            socket
                .set_read_timeout(Some(Duration::from_secs(5)))
                .expect("a timeout");
            socket.connect((server.as_str(), 53)).expect("connects");
            socket.send(b"a question").expect("sends");
            socket
                .recv(&mut [0; 16])
                .expect_err("there is no DNS server")
                .kind()
        };
        (0..50)
            .filter(|_| query() != std::io::ErrorKind::ConnectionRefused)
            .count()
    });
    assert_eq!(
        unanswered.join().expect("no panic"),
        0,
        "some requests timed out"
    );
}
