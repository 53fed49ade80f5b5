//! Containers on a node whose daemon was started with an unusual umask: their files, limits and health checks.

use super::{prints, shell};
use anyhow::{Result, anyhow};
use cluster_tests::{Lab, Node};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, umask};

#[test]
fn containers_have_their_own_modes_limits_and_checks() {
    let lab = Lab::builder()
        .nodes(1)
        .init(false)
        .start(false)
        .up()
        .unwrap();
    let node = lab.node(1);
    let scenarios = [
        start_with_umask_077,
        files_have_usual_modes,
        limits_are_visible,
        checks_end_with_the_daemon,
    ];
    lab.passes(scenarios.iter().try_for_each(|scenario| scenario(&node)));
}

fn start_with_umask_077(node: &Node<'_>) -> Result<()> {
    let start = || {
        // Gives this thread a umask of its own.
        unshare(CloneFlags::CLONE_FS)?;
        umask(Mode::S_IRWXG | Mode::S_IRWXO);
        node.start()
    };
    std::thread::scope(|scope| scope.spawn(start).join())
        .map_err(|_| anyhow!("the start panicked"))??;
    shell(node, r#"docker load -i "$IMAGE""#).map(drop)
}

fn files_have_usual_modes(node: &Node<'_>) -> Result<()> {
    prints(
        node,
        "docker run --rm -u 7 -w /new/dir -v data:/mounted/named -v /anonymous -v /srv/new/bind:/bind busybox:1 \
         stat -c %a /etc/resolv.conf /etc/hosts /etc/hostname / /new /new/dir /mounted /mounted/named /anonymous /bind",
        "644 644 644 755 755 755 755 755 755 755",
    )?;
    prints(node, "stat -c %a /var/lib/clusterd", "700")
}

fn limits_are_visible(node: &Node<'_>) -> Result<()> {
    shell(
        node,
        "docker run -d --name limited -m 64m --memory-swap 64m busybox:1 sleep 1000",
    )?;
    // The swap in MiB. The limit of cgroup v1 includes the memory.
    let swap = "docker exec -u 7 -w /sys/fs/cgroup limited sh -c 'if [ -e memory.max ]; then bytes=$(cat memory.swap.max); \
        else bytes=$(($(cat memory/memory.memsw.limit_in_bytes) - $(cat memory/memory.limit_in_bytes))); fi; \
        [ $bytes = max ] || echo $((bytes >> 20))'";
    prints(node, swap, "0")?;
    for (both, expected) in [("96m", "32"), ("64m", "0")] {
        shell(
            node,
            &format!("docker update -m 64m --memory-swap {both} limited"),
        )?;
        prints(node, swap, expected)?;
    }
    Ok(())
}

fn checks_end_with_the_daemon(node: &Node<'_>) -> Result<()> {
    let pid = shell(
        node,
        "docker run -d --name rare --health-cmd true --health-interval 1h busybox:1 sleep 1000 >/dev/null
        docker run -d --name hung --health-cmd '(setsid sleep 2000 &); sleep 3000 | cat' --health-interval 500ms \
            --health-timeout 1h busybox:1 sleep 1000 >/dev/null
        docker inspect -f {{.State.Pid}} hung",
    )?
    .stdout;
    prints(
        node,
        "docker top hung | grep -c '[0-9]  *sleep [23]000$'",
        "2",
    )?;
    // A check that ran before its interval would have made it healthy by now.
    prints(
        node,
        "docker inspect -f {{.State.Health.Status}} rare",
        "starting",
    )?;
    node.kill()?;
    prints(
        node,
        &format!("cd /proc/{}/root/proc; echo [0-9]*", pid.trim()),
        "1",
    )
}
