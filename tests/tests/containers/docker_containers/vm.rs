//! Tests that need the kernel of `make test-vm`, which runs the ignored tests of modules with this name.

use super::{on_node, prints, shell};

/// A profile of the node that attaches by path, and under which its program can do nothing.
const NODES_PROFILE: &str = "profile clusterd-test /clusterd-test/* {}";

#[test]
#[ignore = "needs AppArmor: make test-vm"]
fn containers_get_the_default_apparmor_profile() {
    on_node(|node| {
        let run = |options: &str, script: &str| {
            format!("docker run --rm --network none {options} busybox:1 sh -c '{script}'")
        };
        let (profile, confined) = ("cat /proc/self/attr/current", "clusterd-default (enforce)");
        let unload = "printf clusterd-default > /sys/kernel/security/apparmor/.remove";
        shell(
            node,
            "test -e /sys/kernel/security/apparmor || mount -t securityfs securityfs /sys/kernel/security",
        )?;
        prints(node, &run("--privileged", profile), "unconfined")?;
        prints(
            node,
            &run("--security-opt apparmor=unconfined", profile),
            "unconfined",
        )?;
        prints(
            node,
            &run("--security-opt no-new-privileges", profile),
            confined,
        )?;

        shell(
            node,
            &format!("echo '{NODES_PROFILE}' | apparmor_parser --replace"),
        )?;
        let by_path = format!(
            "mkdir /clusterd-test; cp /bin/busybox /clusterd-test/cat; /clusterd-test/{profile}"
        );
        let attached = prints(node, &run("", &by_path), confined);
        shell(
            node,
            &format!("echo '{NODES_PROFILE}' | apparmor_parser --remove"),
        )?;
        attached?;

        // Only AppArmor refuses these. The parameter is one of the container's own network.
        let attempts = "mount -t tmpfs own /tmp || echo refused; echo 99 > /proc/sys/net/core/somaxconn || echo refused";
        let options =
            "--cap-add SYS_ADMIN --cap-add NET_ADMIN --security-opt systempaths=unconfined";
        prints(node, &run(options, attempts), "refused refused")?;
        prints(
            node,
            &run(
                &format!("{options} --security-opt apparmor=unconfined"),
                attempts,
            ),
            "",
        )?;

        shell(
            node,
            "docker run -d --name own --init -u 7 --network none --health-interval 1s \
             --health-cmd 'grep clusterd-default /proc/self/attr/current' busybox:1 sleep 1000",
        )?;
        prints(
            node,
            "docker inspect -f {{.State.Health.Status}} own",
            "healthy",
        )?;
        prints(node, &format!("docker exec own {profile}"), confined)?;
        prints(
            node,
            "docker exec own kill 1 || true; docker inspect -f {{.State.ExitCode}} own",
            "143",
        )?;

        shell(node, unload)?;
        prints(node, &run("", profile), confined)?;

        // Only in the node's mount namespace.
        shell(
            node,
            &format!("{unload}; mount --bind /bin/false /sbin/apparmor_parser"),
        )?;
        let refusal = format!("{} 2>&1 | grep -o 'apparmor=unconfined'", run("", profile));
        prints(node, &refusal, "apparmor=unconfined")?;
        shell(
            node,
            "umount /sbin/apparmor_parser; mount --bind /dev/null /sbin/apparmor_parser",
        )?;
        prints(node, &run("", profile), "unconfined")?;
        anyhow::ensure!(node.log_tail(100).contains("install the package apparmor"));
        Ok(())
    });
}
