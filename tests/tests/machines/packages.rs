//! The packages and `clusterd install`: install, upgrade and removal under systemd.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use cluster_tests::{
    Output,
    machines::{Machine, Machines, files},
    paths, run, wait_for,
};
use tempfile::TempDir;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const LIMIT: Duration = Duration::from_secs(600);
/// Prints the process id of the service's only task.
const TASK: &str = "pgrep -fx 'sleep 999999'";
const VOLUME: &str = "/var/lib/clusterd/volumes/data/_data";
const UNIT: &str = "/etc/systemd/system/clusterd.service";

/// A format of packages, with the commands of its package manager.
struct Format {
    name: &'static str,
    install: &'static str,
    /// Commands that remove the package, in order.
    remove: &'static [&'static str],
}

const DEB: Format = Format {
    name: "deb",
    install: "apt-get install -y",
    remove: &["apt-get remove -y clusterd", "apt-get purge -y clusterd"],
};
// The database of rpm has none of Debian's packages.
const RPM: Format = Format {
    name: "rpm",
    install: "rpm --upgrade --nodeps",
    remove: &["rpm --erase clusterd"],
};

fn checkout(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// Packs the built programs into a new folder.
pub fn pack(formats: &[&str], variables: &[(&str, &str)]) -> Result<(TempDir, Output)> {
    let out = tempfile::tempdir_in("/var/tmp")?;
    let mut command = Command::new(checkout("clusterd/packaging/build"));
    command
        .arg(files::binaries()?)
        .arg(out.path())
        .args(formats);
    // The test machines are as new as this one, whose C library may be above the floor of releases.
    command.envs([("FAST", "1"), ("GLIBC_MAX", "99")]);
    command.envs(variables.iter().copied());
    let output = run::with_timeout(&mut command, b"", LIMIT)?;
    Ok((out, output))
}

/// Copies a new package into a folder of the machine, and returns its path there.
fn send(machine: Machine, format: &str, version: &str, folder: &str) -> Result<String> {
    let (_out, output) = pack(&[format], &[("VERSION", version)])?;
    let file = PathBuf::from(output.checked()?.stdout.trim());
    machine.copy(&file, folder)?;
    let name = file.file_name().context("no package was written")?;
    Ok(format!("{folder}/{}", name.display()))
}

/// Unpacks the .tar.gz into `/opt/new`.
fn unpack_archive(machine: Machine) -> Result<()> {
    let archive = send(machine, "tar", VERSION, "/opt/new")?;
    machine.ok(&format!(
        "tar -xf {archive} -C /opt/new --strip-components=1"
    ))?;
    Ok(())
}

/// Installs release 8d19223 as its manual says.
fn install_by_hand(machine: Machine) -> Result<()> {
    let release = files::release("8d19223")?;
    for name in ["clusterd", "clusterctl"] {
        machine.copy(&release.join(name), "/usr/local/bin")?;
    }
    for name in ["clusterd.service", "clusterd-containers.service"] {
        machine.copy(&release.join(name), "/etc/systemd/system")?;
    }
    machine.ok("systemctl daemon-reload; systemctl enable --now clusterd")?;
    Ok(())
}

/// Makes a cluster with one task that has a file in a volume. Returns the task's process id.
fn start_task(machine: Machine) -> Result<String> {
    machine.copy(&paths::image("busybox")?, "/opt")?;
    machine.ok(&format!(
        "clusterctl init --advertise-addr {} --dead-after 60s
        clusterctl image load -i /opt/busybox.tar
        clusterctl service create --name keeper --mount source=data,target=/data --stop-grace-period 1s busybox:1 sleep 999999
        clusterctl exec keeper sh -c 'echo precious >/data/file'",
        machine.address()
    ))?;
    machine.ok(TASK)
}

/// Waits until the task runs, has its file, and can be reached through the daemon. Returns its process id.
fn wait_for_task(machine: Machine) -> Result<String> {
    wait_for("the task has its file", Duration::from_secs(120), || {
        Ok(machine.ok("clusterctl exec keeper cat /data/file")? == "precious")
    })?;
    machine.ok(TASK)
}

fn daemon_pid(machine: Machine) -> Result<String> {
    machine.ok("systemctl show --value -p MainPID clusterd")
}

/// Checks that the daemon runs the current file at `program`, and that the task is still the process `task`.
fn check_upgraded(machine: Machine, program: &str, task: &str) -> Result<()> {
    let running = machine.ok(&format!("readlink /proc/{}/exe", daemon_pid(machine)?))?;
    ensure!(running == program, "the daemon runs {running}");
    ensure!(wait_for_task(machine)? == task, "the task was replaced");
    machine.ok("systemctl is-enabled clusterd; systemctl is-active clusterd-containers")?;
    Ok(())
}

/// Checks that only the state folder is left.
fn check_removed(machine: Machine) -> Result<()> {
    // clusterd-net checks once a second whether it has been dismissed.
    wait_for("clusterd-net has ended", Duration::from_secs(30), || {
        Ok(machine.run("pgrep -x clusterd-net")?.stdout.is_empty())
    })?;
    let left = machine.run(&format!(
        "set +e; {TASK}; pgrep -a '^clusterd'
        ls -d /usr/bin/cluster* /usr/local/bin/cluster* /run/docker.sock /etc/systemd/system/clusterd*"
    ))?;
    ensure!(left.stdout.is_empty(), "left behind: {}", left.stdout);
    ensure!(machine.ok(&format!("cat {VOLUME}/file"))? == "precious");
    Ok(())
}

fn check_refused(machine: Machine, script: &str, reason: &str) -> Result<()> {
    let output = machine.run(script)?;
    ensure!(
        output.code() == 1 && output.stderr.contains(reason),
        "expected a refusal with `{reason}`: {output:?}"
    );
    Ok(())
}

fn on_a_machine(scenario: impl FnOnce(Machine) -> Result<()>) {
    let machines = Machines::up(1).expect("machines");
    machines.passes(scenario(machines.machine(1)));
}

fn install_upgrade_and_remove(machine: Machine, format: &Format) -> Result<()> {
    let [first, second] = [VERSION, "99.0.0"].map(|it| send(machine, format.name, it, "/opt"));
    let install = format!("{} {}", format.install, first?);
    machine.ok(&install)?;
    let task = start_task(machine)?;
    machine.ok(
        "usermod -aG clusterd admin; runuser -u admin clusterctl node ls
        ls /usr/share/man/man1/clusterd.1.gz /usr/share/man/man1/clusterctl-service-ls.1.gz
        bash -ec '. /usr/share/bash-completion/completions/clusterctl; complete -p clusterctl'
        zgrep -q '^======== Text of:.* tokio-1' /usr/share/doc/clusterd/licences-of-crates.gz",
    )?;
    check_refused(machine, "clusterd install", "from a package")?;
    check_refused(machine, "clusterd uninstall", "from a package")?;

    machine.ok(&format!("{} {}", format.install, second?))?;
    check_upgraded(machine, "/usr/bin/clusterd", &task)?;

    for command in format.remove {
        machine.ok(command)?;
        check_removed(machine)?;
    }
    machine.ok("test ! -L /etc/systemd/system/multi-user.target.wants/clusterd.service")?;
    machine.ok(&install)?;
    wait_for_task(machine).map(drop)
}

#[test]
fn the_deb_keeps_containers_in_an_upgrade_and_volumes_in_a_purge() {
    on_a_machine(|machine| install_upgrade_and_remove(machine, &DEB));
}

#[test]
fn the_rpm_keeps_containers_in_an_upgrade_and_volumes_in_a_removal() {
    on_a_machine(|machine| install_upgrade_and_remove(machine, &RPM));
}

fn take_over(machine: Machine, format: &Format) -> Result<()> {
    install_by_hand(machine)?;
    let task = start_task(machine)?;
    let package = send(machine, format.name, VERSION, "/opt")?;
    machine.ok(&format!("{} {package}", format.install))?;
    check_upgraded(machine, "/usr/bin/clusterd", &task)?;
    let client = machine.ok("clusterctl --version")?;
    ensure!(client.contains(VERSION), "{client} hides the package");
    let units = machine.ok("systemctl show -p FragmentPath clusterd clusterd-containers")?;
    ensure!(!units.contains("/etc/"), "{units}");

    machine.reboot()?;
    wait_for_task(machine)?;
    machine.ok(format.remove[0])?;
    check_removed(machine)
}

#[test]
fn the_deb_takes_over_from_an_installation_by_hand() {
    on_a_machine(|machine| take_over(machine, &DEB));
}

#[test]
fn the_rpm_takes_over_from_an_installation_by_hand() {
    on_a_machine(|machine| take_over(machine, &RPM));
}

#[test]
fn install_takes_over_from_an_installation_by_hand_and_uninstall_keeps_volumes() {
    on_a_machine(|machine| {
        install_by_hand(machine)?;
        let task = start_task(machine)?;
        unpack_archive(machine)?;
        machine.ok("/opt/new/clusterd install")?;
        check_upgraded(machine, "/usr/local/bin/clusterd", &task)?;
        machine.ok(&format!("cmp {UNIT} /opt/new/clusterd.service"))?;
        let version = machine.ok("clusterd --version")?;
        let commit = version
            .strip_prefix(&format!("clusterd {VERSION} ("))
            .and_then(|rest| rest.strip_suffix(')'))
            .with_context(|| format!("{version} has no commit"))?;
        wait_for("`node ls` has the commit", Duration::from_secs(60), || {
            Ok(machine.ok("clusterctl node ls")?.contains(commit))
        })?;

        let daemon = daemon_pid(machine)?;
        machine.ok("/opt/new/clusterd install; clusterd install")?;
        ensure!(daemon_pid(machine)? == daemon, "restarted without a reason");
        // Simulates a run that was interrupted after it had copied the program.
        machine.ok("echo >>/opt/new/clusterd; install /opt/new/clusterd /usr/local/bin/")?;
        machine.ok("/opt/new/clusterd install")?;
        check_upgraded(machine, "/usr/local/bin/clusterd", &task)?;

        machine.reboot()?;
        wait_for_task(machine)?;
        let printed = machine.ok("clusterd uninstall 2>&1; /opt/new/clusterd uninstall")?;
        ensure!(printed.contains("until the next boot"), "{printed}");
        check_removed(machine)
    });
}

#[test]
fn install_refuses_with_the_cure_and_completes_in_a_later_run() {
    on_a_machine(|machine| {
        let install = "/opt/new/clusterd install";
        unpack_archive(machine)?;
        check_refused(machine, &format!("runuser -u admin {install}"), "sudo")?;
        machine.ok("mkdir /opt/alone; ln /opt/new/clusterd /opt/alone/")?;
        check_refused(machine, "/opt/alone/clusterd install", "into one folder")?;
        machine.ok(r"printf '#!/bin/sh\necho clusterd 99.0.0\n' | install /dev/stdin /usr/local/bin/clusterd")?;
        check_refused(machine, install, "99.0.0 is installed")?;

        // The machine has no mirror.
        machine.ok("rm /usr/local/bin/clusterd; mv /usr/sbin/nft /opt; dpkg --purge nftables")?;
        check_refused(machine, install, "can't install nftables")?;
        machine.ok(
            r#"printf '#!/bin/sh\ncase "$*" in install*" nftables") cp /opt/nft /usr/sbin;; esac\n' |
                install /dev/stdin /usr/local/bin/apt-get
            echo CLUSTERD_LISTEN_ADDR=nonsense >/etc/default/clusterd"#,
        )?;
        check_refused(machine, install, "invalid value 'nonsense'")?;

        machine.ok(&format!("rm /etc/default/clusterd; umask 077; {install}"))?;
        machine.ok("nft --version; usermod -aG clusterd admin")?;
        machine.ok(&format!(
            "runuser -u admin -- clusterctl init --advertise-addr {}",
            machine.address()
        ))?;
        Ok(())
    });
}

#[test]
fn an_edited_unit_stays_and_its_node_keeps_its_state_folder() {
    on_a_machine(|machine| {
        install_by_hand(machine)?;
        machine.ok(&format!(
            "sed -i 's|^ExecStart=.*|& --state-dir /var/lib/elsewhere|' {UNIT}
            systemctl daemon-reload; systemctl restart clusterd"
        ))?;
        let task = start_task(machine)?;
        unpack_archive(machine)?;
        let package = send(machine, "deb", VERSION, "/opt")?;
        for (command, program) in [
            ("/opt/new/clusterd install", "/usr/local/bin/clusterd"),
            (&format!("dpkg -i {package}"), "/usr/bin/clusterd"),
        ] {
            let output = machine.ok(&format!("{command} 2>&1"))?;
            ensure!(output.contains(&format!("kept {UNIT}")), "{output}");
            check_upgraded(machine, program, &task)?;
        }
        Ok(())
    });
}

#[test]
fn the_vagrant_lab_installs_the_package_again_and_again() {
    on_a_machine(|machine| {
        let provision = format!("/opt/provision.sh {}", machine.address());
        machine.copy(&checkout("vagrant/provision.sh"), "/opt")?;
        check_refused(machine, &provision, "make packages")?;
        send(machine, "deb", VERSION, "/opt/clusterd/packages")?;
        machine.ok(&format!("useradd vagrant; {provision}"))?;
        // `init` is left to the user.
        let task = start_task(machine)?;
        machine.ok(&provision)?;
        check_upgraded(machine, "/usr/bin/clusterd", &task)?;
        machine.ok("runuser -u vagrant clusterctl node ls")?;
        Ok(())
    });
}

#[test]
fn the_packages_match_their_checksums_and_lintian_finds_no_error() -> Result<()> {
    let (out, output) = pack(&[], &[])?;
    output.checked()?;
    let script = "sha256sum --check SHA256SUMS && lintian --fail-on error ./*.deb";
    let mut command = Command::new("sh");
    command.args(["-c", script]).current_dir(out.path());
    let checked = run::with_timeout(&mut command, b"", LIMIT)?.checked()?;
    let machine = std::env::consts::ARCH;
    let arch = if machine == "x86_64" {
        "amd64"
    } else {
        "arm64"
    };
    for name in [
        format!("clusterd_{VERSION}_{arch}.deb"),
        format!("clusterd-{VERSION}-1.{machine}.rpm"),
        format!("clusterd-{VERSION}-linux-{arch}.tar.gz"),
    ] {
        ensure!(
            checked.stdout.contains(&format!("{name}: OK")),
            "{checked:?}"
        );
    }
    Ok(())
}

#[test]
fn programs_that_need_a_newer_c_library_are_not_packed() -> Result<()> {
    let (out, output) = pack(&[], &[("GLIBC_MAX", "2.4")])?;
    ensure!(
        !output.success() && output.stderr.contains("must run on 2.4"),
        "{output:?}"
    );
    ensure!(out.path().read_dir()?.next().is_none());
    Ok(())
}
