//! Refused `init` and `join` commands.

use super::*;

/// Checks that a machine belongs to no cluster, has no identity and doesn't listen on the control port.
fn assert_no_cluster(node: &Node<'_>) {
    refused(node, &["leave"], &["this machine belongs to no cluster"]);
    let left = "find /var/lib/clusterd -type f -not -path '*/images/*' -not -name lock; ss -Hltn sport = :2377";
    assert_eq!(
        node.run_ok(["sh", "-c", left]).expect("lists"),
        "",
        "left on {}",
        node.name()
    );
}

fn token(node: &Node<'_>, more: &[&str]) -> String {
    let output = ctl(node, &[&["join-token", "-q"], more].concat());
    output.checked().expect("a token").stdout.trim().to_owned()
}

#[test]
fn a_refused_join_shows_the_reason_and_changes_nothing() {
    let lab = Lab::builder().nodes(3).init(false).up().expect("a lab");
    let (first, joiner, other) = (lab.node(1), lab.node(2), lab.node(3));
    let address = first.address().to_string();

    // Another program uses the port: no cluster is created.
    let mut holder = first
        .command(["busybox", "nc", "-ll", "-p", "2377"])
        .expect("nc")
        .spawn()
        .expect("runs");
    wait_for("nc listens", LIMIT, || {
        Ok(!first.run_ok(["ss", "-Hltn", "sport = :2377"])?.is_empty())
    })
    .expect("listens");
    refused(
        &first,
        &["init"],
        &[
            "port 2377 is taken by another program",
            "ss -ltnp",
            "--listen-addr",
        ],
    );
    holder.kill().expect("kill");
    holder.wait().expect("ends");
    assert_no_cluster(&first);

    // NAT can't explain an address of the machine's own subnet.
    let near = other.address().to_string();
    refused(
        &first,
        &["init", "--advertise-addr", &near],
        &[&format!("{near} is not this machine's"), &address, "eth0"],
    );
    let subnet = lab.record().subnet.to_string();
    refused(
        &first,
        &["init", "--gateway-pool", &subnet],
        &["overlaps", "interface eth0", "--gateway-pool"],
    );
    refused(
        &first,
        &["init", "--advertise-addr", "node1"],
        &["\"node1\"", "not an IPv4 address"],
    );
    assert_no_cluster(&first);
    refused(
        &first,
        &["node", "ls"],
        &[
            "belongs to no cluster",
            "clusterctl init",
            "clusterctl join",
        ],
    );

    ctl(&first, &["init"]).checked().expect("init");
    ctl(&other, &["init"]).checked().expect("init of another");
    let good = token(&first, &["worker"]);
    let shown = listed(&first, &["join-token", "worker"]);
    assert_eq!(shown["token"], good);
    assert_eq!(
        shown["command"],
        format!("clusterctl join --token {good} {address}:2377")
    );
    let join = |token: &str, parts: &[&str]| {
        refused(&joiner, &["join", "--token", token, &address], parts);
        assert_no_cluster(&joiner);
        assert_eq!(
            count(&first, &["node", "ls"]),
            1,
            "a node is left after the join with {token}"
        );
    };
    join(
        "hello",
        &[
            "not a join token",
            "CLSTR-1-",
            "clusterctl join-token worker",
        ],
    );
    join(
        &good[..good.len() - 3],
        &[
            "incomplete",
            "secret has 22 characters instead of 25",
            "join-token worker",
        ],
    );
    join(
        &good.replacen("CLSTR-1", "CLSTR-9", 1),
        &["version \"9\"", "supports version 1", "upgrade"],
    );
    let last = if good.ends_with('0') { "1" } else { "0" };
    let wrong = format!("{}{last}", &good[..good.len() - 1]);
    join(&wrong, &["token is not valid", "clusterctl join-token"]);
    join(
        &token(&other, &["worker"]),
        &[
            "belongs to another cluster than the one at",
            &address,
            "join-token",
        ],
    );
    let rotated = token(&first, &["--rotate", "worker"]);
    assert_ne!(rotated, good);
    join(
        &good,
        &[
            "token is not valid",
            "tokens were changed",
            "clusterctl join-token",
        ],
    );

    let at = |manager: &str, parts: &[&str]| {
        refused(&joiner, &["join", "--token", &rotated, manager], parts);
        assert_no_cluster(&joiner);
    };
    at(
        &format!("{address}:1"),
        &[
            "can't reach a manager",
            &format!("{address}:1"),
            "refused",
            "clusterd running there",
        ],
    );
    at("a b", &["\"a b\"", "HOST:PORT"]);
    let not_ours = [
        "join",
        "--token",
        &rotated,
        "--advertise-addr",
        &address,
        &address,
    ];
    refused(
        &joiner,
        &not_ours,
        &[
            &address,
            "not this machine's",
            &joiner.address().to_string(),
        ],
    );
    assert_no_cluster(&joiner);
    assert_eq!(count(&first, &["node", "ls"]), 1);

    // A member of a cluster can't join or create another one.
    let own = listed(&other, &["status"])["cluster"]
        .as_str()
        .expect("an id")
        .to_owned();
    for words in [&["join", "--token", &rotated, &address][..], &["init"]] {
        refused(
            &other,
            words,
            &[
                "already belongs to cluster",
                &own,
                "as a manager",
                "clusterctl leave",
            ],
        );
    }
    assert_eq!(listed(&other, &["status"])["cluster"], own.as_str());
    assert_eq!(
        (
            count(&first, &["node", "ls"]),
            count(&other, &["node", "ls"])
        ),
        (1, 1)
    );

    // After all refusals, a valid join succeeds.
    ctl(&joiner, &["join", "--token", &rotated, &address])
        .checked()
        .expect("joins");
    assert_eq!(count(&first, &["node", "ls"]), 2);
}

#[test]
fn a_worker_refuses_joins_and_needs_force_to_leave_without_managers() {
    let lab = Lab::builder().nodes(3).init(false).up().expect("a lab");
    let (manager, worker, joiner) = (lab.node(1), lab.node(2), lab.node(3));
    ctl(&manager, &["init"]).checked().expect("init");
    let good = token(&manager, &["worker"]);
    let address = manager.address().to_string();
    ctl(&worker, &["join", "--token", &good, &address])
        .checked()
        .expect("joins");
    let at_worker = worker.address().to_string();
    refused(
        &joiner,
        &["join", "--token", &good, &at_worker],
        &[
            &at_worker,
            "is a worker: join at a manager",
            "clusterctl node ls",
        ],
    );
    assert_no_cluster(&joiner);

    manager.stop().expect("stops");
    let alone = ctl(&worker, &["status"]);
    assert_error(&alone, 1, &[&address]);
    let who = format!("{} (", worker.name());
    let shown = alone.stdout.contains(&who) && alone.stdout.contains("worker at");
    assert!(shown, "status doesn't show this node: {alone:#?}");
    refused(
        &worker,
        &["leave"],
        &[
            "no manager can be told",
            &address,
            "clusterctl leave --force",
        ],
    );
    let left = ctl(&worker, &["leave", "--force"]);
    assert_error(&left, 0, &["clusterctl node rm --force"]);
    assert_no_cluster(&worker);
    manager.start().expect("starts");
    wait_for("the manager leads", LIMIT, || {
        Ok(ctl(&manager, &["node", "ls"]).code() == 0)
    })
    .expect("leads");
    // Run the command from the advice unchanged.
    let words = left
        .stderr
        .lines()
        .find_map(|line| line.split_once("back: "));
    let words: Vec<&str> = words.expect("a command").1.split(' ').collect();
    manager.run_ok(words).expect("removes the node");
    assert_eq!(count(&manager, &["node", "ls"]), 1);
}

#[test]
fn a_manager_behind_a_firewall_gets_the_port_to_open() {
    let lab = Lab::builder().nodes(2).init(false).up().expect("a lab");
    let (first, joiner) = (lab.node(1), lab.node(2));
    ctl(&first, &["init"]).checked().expect("init");
    let address = first.address().to_string();
    let closed = format!("{}:2377 can't be reached", joiner.address());
    let parts = [&closed, "open that port", "--advertise-addr"];
    let nft = |rules: &str| joiner.run_ok(["nft", rules]).expect("a firewall");
    let close = |verdict: &str| {
        nft(&format!(
            "table inet firewall {{ chain in {{ type filter hook input priority 0; \
             tcp dport 2377 {verdict}; }}; }}"
        ));
    };
    let manager = token(&first, &["manager"]);
    let unreached = format!("can't reach this machine at {}:2377", joiner.address());
    let advice = [&unreached, "open 2377/tcp", "--advertise-addr"];
    for verdict in ["drop", "reject with tcp reset"] {
        close(verdict);
        refused(&joiner, &["join", "--token", &manager, &address], &advice);
        assert_no_cluster(&joiner);
        assert_eq!(count(&first, &["node", "ls"]), 1, "a node is left");
        nft("delete table inet firewall");
    }

    // If the port is closed later, a promotion waits for it, and the node's log names the port.
    let worker = token(&first, &["worker"]);
    ctl(&joiner, &["join", "--token", &worker, &address])
        .checked()
        .expect("joins");
    close("drop");
    ctl(&first, &["node", "promote", "-d", joiner.name()])
        .checked()
        .expect("the promotion is accepted");
    wait_for("the log names the port", LIMIT, || {
        let log = joiner.log_tail(50);
        Ok(parts.iter().all(|part| log.contains(part)))
    })
    .expect("the reason");
    nft("delete table inet firewall");
    ctl(&first, &["node", "promote", joiner.name()])
        .checked()
        .expect("is a manager");
}
