//! A deploy outlasts its connection and its leader.

use super::{COMMIT, page, site};
use cluster_tests::shell::in_lab;

#[test]
#[ignore = "long: make test-long"]
fn the_same_request_gets_its_result_after_a_lost_connection_and_two_lost_leaders() {
    in_lab(3, |nodes: [_; 3]| {
        let [first, second, third] = nodes;
        for node in [second, third] {
            node.ok(&format!(
                "c image load -i '{}'",
                cluster_tests::paths::image("busybox")?.display()
            ))?;
        }
        let pipeline = site(second)?;
        pipeline.ok(&format!(
            "cd shop; echo RUN sleep 70 >>Dockerfile; {COMMIT}; git archive HEAD >../archive"
        ))?;

        // The leader is lost while the archive arrives.
        second.prints("c node ls | grep -w leader", "node1")?;
        pipeline.ok("((head -c 2048 archive; until test -e go; do sleep 0.1; done; tail -c +2049 archive) | ask deploy -X POST -T -) >cut 2>&1 &")?;
        let daemon = first.0.clusterd()?.expect("a daemon").pid;
        cluster_tests::wait_for(
            "the leader receives the archive",
            cluster_tests::shell::LIMIT,
            || {
                let mut open = std::fs::read_dir(format!("/proc/{daemon}/fd"))?
                    .flatten()
                    .flat_map(|entry| entry.path().read_link());
                Ok(open.any(|path| path.to_string_lossy().contains("/sources/")))
            },
        )?;
        first.0.kill()?;
        second.prints_soon("touch go; cat cut", "returned error: 503")?;
        first.0.start()?;
        second.prints_soon("c node ls | grep -ciw ready", "3")?;

        // The next one is lost during the build, which takes longer than a route's usual timeout.
        pipeline.prints_soon("send '' --max-time 3 <archive || ask status", "RUN sleep")?;
        let row = second.ok("c node ls | grep -w leader")?;
        let leader = nodes
            .into_iter()
            .find(|node| row.contains(node.0.name()))
            .expect("a leader");
        leader.0.kill()?;
        // The restarted node1 may have been elected again.
        let survivor = nodes
            .into_iter()
            .find(|node| node.0.name() != leader.0.name())
            .expect("three nodes");
        survivor.prints_soon(
            &format!("c node ls | grep -w leader | grep -v {}", leader.0.name()),
            "leader",
        )?;
        leader.0.start()?;
        pipeline.prints_soon("ask status", "running")?;
        pipeline.prints("send <archive", "as release 1")?;
        assert_eq!(page(second)?, "one");
        assert_eq!(pipeline.ok("ask status | jq .last_run.number")?, "1");
        Ok(())
    });
}
