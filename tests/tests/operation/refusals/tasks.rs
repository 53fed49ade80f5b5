//! Tasks that can't run, and misspelled names.

use super::*;

/// Returns the errors of a service's tasks in this state from `service ps`.
fn errors(node: &Node<'_>, service: &str, state: &str) -> Vec<String> {
    let rows = listed(node, &["service", "ps", service]);
    let rows = rows.as_array().expect("a list").iter();
    let of_state = rows.filter(|row| row["status"]["state"] == state);
    of_state
        .map(|row| {
            row["status"]["message"]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        })
        .collect()
}

/// Waits until `service ps` shows a task in this state with an error that contains all `parts`.
fn wait_for_error(node: &Node<'_>, service: &str, state: &str, parts: &[&str]) {
    let what = format!("{service} is {state}: {parts:?}");
    wait_for(what, LIMIT, || {
        let errors = errors(node, service, state);
        anyhow::ensure!(
            errors
                .iter()
                .any(|e| parts.iter().all(|part| e.contains(part))),
            "{errors:?}"
        );
        Ok(true)
    })
    .expect("shown");
    let table = ctl(node, &["service", "ps", "--no-trunc", service])
        .checked()
        .expect("a table")
        .stdout;
    assert!(parts.iter().all(|part| table.contains(part)), "{table}");
}

#[test]
fn a_task_that_cant_run_shows_the_reason_and_leaves_nothing() {
    let lab = Lab::builder().up().expect("a lab");
    let node = lab.node(1);
    load_busybox(&node);
    let start = |stack: &str, text: &str| {
        deploy(&node, text, &["--detach", stack])
            .checked()
            .expect("deployed");
    };
    let here = |keys: &str| {
        format!("{keys}    deploy: {{placement: {{constraints: [node.hostname==node1]}}}}\n")
    };

    start(
        "place",
        &sleeper(
            "a",
            "    deploy: {placement: {constraints: [node.labels.disk==ssd]}}\n",
        ),
    );
    wait_for_error(
        &node,
        "place_a",
        "pending",
        &["no suitable node", "2 of 2 nodes", "node.labels.disk==ssd"],
    );

    start(
        "image",
        &here("services:\n  a:\n    image: 127.0.0.1:1/nothing:1\n"),
    );
    let cure = "clusterctl image load -i FILE";
    wait_for_error(
        &node,
        "image_a",
        "rejected",
        &[
            "127.0.0.1:1/nothing:1",
            "not on this node",
            cure,
            "Connection refused",
        ],
    );

    let mut program = node
        .command(["busybox", "nc", "-ll", "-p", "5000"])
        .expect("nc")
        .spawn()
        .expect("runs");
    wait_for("nc listens", LIMIT, || {
        Ok(!node.run_ok(["ss", "-Hltn", "sport = :5000"])?.is_empty())
    })
    .expect("listens");
    start(
        "port",
        &sleeper(
            "a",
            &here("    ports: [{target: 80, published: 5000, mode: host}]\n"),
        ),
    );
    wait_for_error(
        &node,
        "port_a",
        "rejected",
        &[
            "port 5000/tcp",
            "taken by",
            &format!("pid {}", program.id()),
        ],
    );
    // `deploy` prints the error once, even if several tasks fail with it, and again at the end.
    let waited = deploy(
        &node,
        &sleeper(
            "a",
            &here("    ports: [{target: 80, published: 5000, mode: host}]\n"),
        ),
        &["--timeout", "3", "port"],
    );
    assert_error(
        &waited,
        1,
        &[
            "taken by",
            "no task of port_a is ready",
            "clusterctl service ps port_a",
        ],
    );
    assert_eq!(waited.stderr.matches("taken by").count(), 2, "{waited:#?}");
    // The failed tasks leave no containers, and the stacks' networks are removed.
    for stack in ["image", "port", "place"] {
        ctl(&node, &["stack", "rm", stack])
            .checked()
            .expect("removed");
    }
    for list in
        ["stack", "service", "network", "node ps node1"].map(|l| l.split(' ').collect::<Vec<_>>())
    {
        let words = if list.len() == 1 {
            vec![list[0], "ls"]
        } else {
            list
        };
        assert_eq!(count(&node, &words), 0, "{words:?}");
    }
    let left = "ls /var/lib/clusterd/containers; nft list ruleset | grep -w 5000";
    assert_eq!(node.run(["sh", "-c", left]).expect("lists").stdout, "");

    program.kill().expect("kill");
    program.wait().expect("ends");
    deploy(
        &node,
        &sleeper(
            "a",
            &here("    ports: [{target: 80, published: 5000, mode: host}]\n"),
        ),
        &["one"],
    )
    .checked()
    .expect("it runs now");
    // A deploy is refused while both stacks suit one node, so the label comes later.
    start(
        "two",
        &sleeper(
            "a",
            "    ports: [{target: 80, published: 5000, mode: host}]\n    deploy: {placement: {constraints: [node.labels.two==yes]}}\n",
        ),
    );
    ctl(
        &node,
        &["node", "update", "--label-add", "two=yes", "node1"],
    )
    .checked()
    .expect("labelled");
    wait_for_error(
        &node,
        "two_a",
        "pending",
        &["no suitable node", "port 5000/tcp taken by one_a.1"],
    );

    // Misspelled names get a suggestion. A command with one invalid argument changes nothing.
    for (words, parts) in [
        (
            &["service", "ps", "one_aa"][..],
            &["\"one_aa\"", "did you mean \"one_a\"?"][..],
        ),
        (
            &["service", "ps", "-f", "node=nod1", "one_a"],
            &["\"nod1\"", "did you mean \"node1\"?"],
        ),
        (
            &["stack", "ps", "-f", "state=up", "one"],
            &["state=up", "running"],
        ),
        (
            &["service", "logs", "onea"],
            &["\"onea\"", "did you mean \"one_a\"?"],
        ),
        (
            &["service", "rm", "one-a"],
            &["\"one-a\"", "did you mean \"one_a\"?"],
        ),
        (
            &["service", "inspect", "zzzzz"],
            &["\"zzzzz\"", "clusterctl service ls"],
        ),
        (
            &["service", "scale", "one_a=2", "nope=1"],
            &["\"nope\"", "clusterctl service ls"],
        ),
        (
            &["service", "scale", "one_a=100001"],
            &["one_a", "too many", "100000"],
        ),
        (
            &["node", "inspect", "nod1"],
            &["\"nod1\"", "did you mean \"node1\"?"],
        ),
        (
            &["node", "rm", "node2"],
            &["node2", "clusterctl leave", "--force"],
        ),
        (
            &["network", "inspect", "one_defalt"],
            &["did you mean \"one_default\"?"],
        ),
        (
            &["network", "rm", "one_default"],
            &["one_default", "used by one_a", "remove it first"],
        ),
        (
            &["network", "create", "one_default"],
            &["one_default", "exists already", "another name"],
        ),
        (
            &["network", "create", "a b"],
            &["\"a b\"", "a name consists of"],
        ),
        (
            &["stack", "rm", "ome"],
            &["\"ome\"", "did you mean \"one\"?"],
        ),
        (
            &["stack", "ps", "ome"],
            &["\"ome\"", "existing stacks: one, two"],
        ),
        (
            &["exec", "one_a.7", "ls"],
            &["\"one_a.7\"", "did you mean \"one_a.1\"?"],
        ),
        (
            &["exec", "two_a.1", "ls"],
            &["two_a.1", "does not run yet", "no suitable node"],
        ),
        (
            &["exec", "-it", "one_a.1", "ls"],
            &["exec -t", "not a terminal", "leave out -t"],
        ),
        (&["image", "rm", "nope"], &["`nope`", "clusterctl image ls"]),
        (&["image", "rm", "busybox:1"], &["`busybox:1`", "in use"]),
        (
            &["leave"],
            &["only manager", "state is lost", "clusterctl leave --force"],
        ),
    ] {
        refused(&node, words, parts);
    }
    // Of several services, the existing ones are listed, and the error names the missing one.
    let several = ctl(&node, &["service", "ps", "-q", "one_a", "nope", "two_a"]);
    assert_error(&several, 1, &["\"nope\""]);
    assert_eq!(several.stdout.lines().count(), 2, "{several:#?}");
    for name in ["node1", "self"] {
        let on = format!("node={name}");
        let placed = ["service", "ps", "-f", &on, "one_a", "two_a", "one_a"];
        assert_eq!(count(&node, &placed), 1, "the task of two_a has no node");
    }
    let status = ctl(&node, &["status"]).stdout;
    assert!(
        status.contains("service two_a runs 0 of 1 task: no suitable node"),
        "{status}"
    );
    assert_error(
        &ctl(&node, &["exec", "-w", "/nosuch", "one_a.1", "ls"]),
        127,
        &["can't enter the working directory /nosuch"],
    );
    let wanted = &listed(&node, &["service", "ls"]);
    assert!(
        wanted
            .as_array()
            .expect("a list")
            .iter()
            .all(|row| row["wanted"] == 1),
        "{wanted}"
    );
    assert_eq!(
        (
            count(&node, &["image", "ls"]),
            count(&node, &["node", "ls"])
        ),
        (1, 2)
    );
    let removed = ctl(&node, &["service", "rm", "one_a", "nope", "two_a"]);
    assert_error(&removed, 1, &["\"nope\""]);
    assert_eq!(removed.stdout, "one_a\ntwo_a\n", "{removed:#?}");
    assert_eq!(count(&node, &["service", "ls"]), 0);
}

#[test]
fn a_deploy_ends_when_a_task_has_failed_for_good() {
    let lab = Lab::builder().nodes(1).up().expect("a lab");
    let node = lab.node(1);
    load_busybox(&node);
    let once = |code: u8, policy: &str| {
        format!(
            "services:\n  a:\n    image: busybox:1\n    command: sh -c 'exit {code}'\n    deploy: {{restart_policy: {policy}}}\n"
        )
    };
    let error = [
        "a.1 has failed and its restart_policy allows no restart",
        "exit code 3",
        "clusterctl service logs",
    ];
    let never = deploy(&node, &once(3, "{condition: none}"), &["never"]);
    assert_error(&never, 1, &error);
    let tried = "{condition: on-failure, delay: 100ms, max_attempts: 2}";
    let tried = deploy(&node, &once(3, tried), &["tried"]);
    assert_error(&tried, 1, &error);
    let ran = listed(&node, &["service", "ps", "tried_a"]);
    assert_eq!(ran.as_array().map(Vec::len), Some(3), "{ran}");
    // A completed job counts as a successful deploy.
    deploy(&node, &once(0, "{condition: on-failure}"), &["job"])
        .checked()
        .expect("done");
}

#[test]
fn a_deploy_of_a_crashing_service_fails_and_scaling_waits_for_stopped_tasks() {
    let lab = Lab::builder().nodes(1).up().expect("a lab");
    let node = lab.node(1);
    load_busybox(&node);
    let loops = "services:\n  a:\n    image: busybox:1\n    command: sh -c 'sleep 0.4; exit 3'\n    deploy: {restart_policy: {delay: 1s}}\n";
    for _ in 0..3 {
        let again = deploy(&node, loops, &["--timeout", "5", "loops"]);
        assert_error(
            &again,
            1,
            &[
                "loops_a.1",
                "exit code 3",
                "clusterctl service logs loops_a",
            ],
        );
    }
    let many = "services:\n  a:\n    image: busybox:1\n    command: [sh, -c, 'trap \"exit 0\" TERM; sleep 100000 & wait']\n    deploy: {replicas: 3}\n";
    assert_error(&deploy(&node, many, &["many"]), 0, &[]);
    let scaled = ctl(&node, &["service", "scale", "many_a=1"]);
    assert_error(&scaled, 0, &["many_a 1/1"]);
    let tasks = listed(&node, &["service", "ps", "many_a"]);
    let live = tasks.as_array().expect("a list").iter();
    let live = live.filter(|row| row["status"]["state"] == "running");
    assert_eq!(live.count(), 1, "{tasks}");
}
