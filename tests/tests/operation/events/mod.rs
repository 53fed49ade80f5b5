//! Events name their actor, count a crash loop, and outlast restarts.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

const FILE: &str = "/var/lib/clusterd/raft/events";

/// Returns the values that a jq filter selects from the list of events.
fn query(shell: Shell<'_>, filter: &str) -> Result<String> {
    shell.ok(&format!("c events --format json | jq -sr '{filter}'"))
}

/// Checks that a manager's events begin with these, and that none is there twice.
fn has_kept(shell: Shell<'_>, before: &str) -> Result<()> {
    shell.prints_soon("c --stale events", before)?;
    let now = shell.ok("c --stale events")?;
    ensure!(now.starts_with(before), "{now}");
    let twice = shell.ok("c --stale events --format json | sort | uniq -d")?;
    ensure!(twice.is_empty(), "{twice}");
    Ok(())
}

#[test]
fn events_name_their_actor_count_a_crash_loop_and_outlast_restarts() {
    in_lab(1, |[one, two]| {
        one.deploy("services: {web: *idle}")?;
        one.ok("docker service scale -d s_web=2; c cluster update --task-history 4")?;
        let changes = r#".[] | select(.actor) | [.type, .event, .stack, .actor] | join("|")"#;
        contains(
            &query(one, changes)?,
            &[
                "service|created|s|root on node1 (clusterctl)",
                "service|scaled|s|root on node1 (Docker API)",
                "cluster|updated||root on node1 (clusterctl)",
            ],
        )?;
        let tasks = r#"map(select(.type == "task") | [.stack, .actor]) | unique | tojson"#;
        assert_eq!(query(one, tasks)?, r#"[["s",null]]"#);

        one.ok("clusterctl events -f >followed 2>&1 & echo $! >pid")?;
        one.prints_soon("cat followed", "cluster updated")?;
        one.ok("c service create -d --name loop --constraint node.hostname==node1 --restart-delay 10ms \
                --restart-max-attempts 3 busybox:1 sh -c 'sleep 0.2; exit 3'")?;
        let counts = "c events --filter event=failed --format json | jq -sc 'map([.name, .count])'";
        one.prints_soon(counts, r#"[["loop.1",4]]"#)?;
        one.prints("c events --filter event=failed", ", 4 times since ")?;
        one.prints_soon("grep -c 'task failed loop.1' followed", "4")?;
        one.ok("kill $(cat pid); ! grep times followed")?;
        one.ok("c stack rm s")?;
        let stopped = "c events --filter stack=s --filter event=shutdown | wc -l";
        one.prints_soon(stopped, "2")?;

        let before = one.ok("c events")?;
        one.0.kill()?;
        one.0.start()?;
        has_kept(one, &before)?;
        one.ok(&format!("test -s {FILE}; ! grep -q s_web {FILE}"))?;

        // The log still has all entries, so a cut file loses nothing.
        one.0.stop()?;
        one.ok(&format!("truncate -s 1000 {FILE}; echo junk >>{FILE}"))?;
        one.0.start()?;
        one.prints_soon(counts, r#"[["loop.1",4]]"#)?;
        one.prints("c events", before.lines().next().unwrap_or("no events"))?;

        one.prints_soon("c node promote node2", "node2")?;
        two.prints_soon(&counts.replace("c events", "c --stale events"), ",4]]")
    });
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: make test-long"]
    fn events_outlast_all_managers_and_a_lost_file_is_copied_from_the_leader() {
        in_lab(3, |all @ [one, _, _]: [Shell<'_>; 3]| {
            one.deploy("services: {web: *idle}")?;
            // More transactions than the store remembers.
            for round in 0..11 {
                one.ok(&format!(
                    "for n in $(seq 100); do c node update --label-add n={round}-$n node1; done"
                ))?;
            }
            let before = one.ok("c events | head -200")?;
            all.iter().try_for_each(|shell| shell.0.kill())?;
            all.iter().try_for_each(|shell| shell.0.start())?;
            all.iter().try_for_each(|shell| has_kept(*shell, &before))?;
            let three = all[2];
            three.0.stop()?;
            three.ok(&format!("rm {FILE}"))?;
            one.prints_soon("c node update --label-add n=last node1", "node1")?;
            three.0.start()?;
            has_kept(three, &before)
        });
    }
}
