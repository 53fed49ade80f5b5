//! Logs and commands of an image whose files are links to nowhere, while clusterd restarts.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, paths, run, wait_for};
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
/// The user of the image is not root, and its program opens `/dev/stdout`.
const STACK: &str = "
services:
  t:
    image: links:1
    command: sh -c 'n=0; while true; do n=$$((n+1)); echo $$n > /dev/stdout; sleep 0.01; done'
    deploy:
      placement: {constraints: [node.hostname==node2]}
";

/// Interrupts a command once it runs, and prints its output and exit code.
const INTERRUPTED: &str = "
out=$(mktemp)
clusterctl exec s_t sh -c 'echo ready; sleep 1000; echo still here' > $out &
until [ -s $out ]; do sleep 0.02; done
kill -INT $!
wait $!
code=$?
cat $out
echo $code
";

/// Creates the archive of an image in `dir`.
fn image(dir: &Path) -> Result<PathBuf> {
    let root = dir.join("root");
    for part in ["bin", "etc", "dev"] {
        fs::create_dir_all(root.join(part))?;
    }
    fs::copy("/bin/busybox", root.join("bin/busybox"))?;
    for applet in ["sh", "sleep", "tty", "cat"] {
        symlink("busybox", root.join("bin").join(applet))?;
    }
    symlink("/run/nothing/resolv.conf", root.join("etc/resolv.conf"))?;
    symlink("../nothing/hosts", root.join("etc/hosts"))?;
    let passwd = "root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/srv:/bin/sh\n";
    fs::write(root.join("etc/passwd"), passwd)?;
    let archive = dir.join("links.tar");
    let mut command = Command::new(paths::binary(&paths::bin_dir()?, "mkimage")?);
    command.args(["--name", "links:1", "--config", r#"{"User":"app"}"#]);
    command.arg("--rootfs").arg(root).arg("-o").arg(&archive);
    run::with_timeout(&mut command, b"", LIMIT)?.checked()?;
    Ok(archive)
}

fn check_exec(node: &Node<'_>) -> Result<()> {
    let exec = |options: &[&str], script: &str| {
        let words = ["clusterctl", "exec"].iter().chain(options);
        node.run(words.chain(&["s_t", "sh", "-c", script]))
    };
    let output = exec(&[], "sleep 1000 & echo begun; exit 7")?;
    ensure!(
        (output.code(), &*output.stdout) == (7, "begun\n"),
        "{output:?}"
    );
    let home = "echo $HOME; cat /etc/hosts > /dev/null";
    let output = exec(&[], home)?.checked()?;
    assert_eq!(output.stdout, "/srv\n");
    let output = exec(&["-u", "root"], home)?.checked()?;
    assert_eq!(output.stdout, "/root\n");
    let output = exec(&["-u", "root", "-e", "HOME=/x"], home)?.checked()?;
    assert_eq!(output.stdout, "/x\n");
    // Ctrl-C ends all commands of the script.
    let output = node.run(["sh", "-c", INTERRUPTED])?;
    assert_eq!(output.stdout, "ready\n130\n", "{}", output.stderr);
    // `script` gives clusterctl a terminal.
    let shell = "clusterctl exec -it s_t sh -c 'tty; exit 3'";
    let output = node.run(["script", "-qec", shell, "/dev/null"])?;
    ensure!(
        output.code() == 3 && output.stdout.contains("/dev/pts/0"),
        "{output:?}"
    );
    Ok(())
}

/// Gives the longest times that each option accepts, and longer ones. A command may refuse them, but nothing panics.
fn check_extreme_times(lab: &Lab) -> Result<()> {
    let node = lab.node(1);
    let script = r#"
        run() { timeout 60 "$@" 2>&1 | grep panicked || true; }
        for t in 999999999h 2562047h 9223372036854775807s 9999-12-30T00:00:00Z; do
            run clusterctl events --since $t
            for option in --since --until; do
                run clusterctl service logs --tail 1 $option $t s_t
                run clusterctl logs --node node2 --tail 1 $option $t s_t.1
            done
            run clusterctl image prune --force --filter until=$t
            run clusterctl cluster update --dead-after $t --heartbeat $t
            run docker events --since $t --until 1
        done
        run clusterctl service scale --timeout 18446744073709551615 s_t=1
        t=5124095h
        health="{test: [CMD, sh, -c, ':'], interval: $t, timeout: $t, start_period: $t, start_interval: $t}"
        echo "services: {long: {image: 'links:1', command: sleep 1, stop_grace_period: $t, healthcheck: $health, deploy: {
            restart_policy: {delay: $t, window: $t, max_attempts: 2}, update_config: {delay: $t, monitor: $t}}}}" |
            run clusterctl deploy -d -c - long
        run docker service update -d --force long_long
        run clusterctl service ps long_long
        t=2562047h
        docker run -d --name long --stop-timeout 2147483647 --health-cmd : --health-interval $t --health-timeout $t \
            --health-start-period $t links:1 sh -c 'trap exit TERM; while sleep 0.1; do :; done' >/dev/null
        run docker stop -t 9223372036854775807 long
        clusterctl service logs --since 999999999h --tail 1 s_t | grep -q .
        [ -z "$(clusterctl service logs --until 999999999h s_t)" ]
    "#;
    let printed = node.run_ok(["sh", "-ec", script])?;
    ensure!(printed.is_empty(), "{printed}");
    for node in lab.nodes() {
        let log = fs::read_to_string(node.log_path()?)?;
        ensure!(!log.contains("panicked"), "{log}");
    }
    Ok(())
}

/// Returns the numbers that a followed log has printed.
fn numbers(log: &Path) -> Result<Vec<u64>> {
    let text = fs::read_to_string(log)?;
    let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
    whole
        .lines()
        .map(|line| line.parse().with_context(|| format!("{line:?}")))
        .collect()
}

fn scenario(lab: &Lab, dir: &Path) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let archive = image(dir)?.display().to_string();
    worker.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    manager.run_ok(["sh", "-c", deploy, "sh", STACK])?;
    let log = dir.join("log");
    let mut follower = manager
        .command(["clusterctl", "service", "logs", "-f", "--raw", "s_t"])?
        .stdout(File::create(&log)?)
        .spawn()?;
    let mut followed = || -> Result<()> {
        wait_for("the log continues", LIMIT, || Ok(numbers(&log)?.len() > 10))?;
        for node in [&worker, &manager] {
            for is_killed in [false, true] {
                let before = numbers(&log)?.len();
                if is_killed {
                    node.kill()?;
                } else {
                    node.stop()?;
                }
                node.start()?;
                wait_for("the log continues after a restart", LIMIT, || {
                    ensure!(follower.try_wait()?.is_none(), "clusterctl has ended");
                    Ok(numbers(&log)?.len() > before + 200)
                })?;
            }
        }
        check_exec(&manager)?;
        check_extreme_times(lab)
    };
    let result = followed();
    follower.kill()?;
    follower.wait()?;
    result?;
    let numbers = numbers(&log)?;
    let expected: Vec<u64> = (1..).take(numbers.len()).collect();
    assert_eq!(numbers, expected, "lines are missing or repeated");
    Ok(())
}

#[test]
fn logs_and_commands_work_over_restarts_of_clusterd() {
    let dir = tempfile::tempdir().expect("a folder");
    let lab = Lab::builder().nodes(2).managers(1).up().expect("a lab");
    lab.passes(scenario(&lab, dir.path()));
}
