//! One test machine.

use std::{
    fs::{self, File},
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Stdio,
    thread,
    time::Duration,
};

use anyhow::{Context, Result};

use super::{Machines, cgroup, client::LIMIT, files};
use crate::{Node, Output, lab::down::remove_cgroup, procfs, run, wait_for};

/// Longest time of a boot or a shutdown.
const BOOT_LIMIT: Duration = Duration::from_secs(120);

/// A machine with systemd and sshd.
#[derive(Clone, Copy, Debug)]
pub struct Machine<'a> {
    machines: &'a Machines,
    node: Node<'a>,
}

impl<'a> Machine<'a> {
    pub(super) fn new(machines: &'a Machines, node: Node<'a>) -> Self {
        Self { machines, node }
    }

    /// Returns the host name, such as `node1`. The client resolves it.
    #[must_use]
    pub fn name(self) -> &'a str {
        self.node.name()
    }

    /// Returns the address of eth0, which the tests and the client reach.
    #[must_use]
    pub fn address(self) -> Ipv4Addr {
        self.node.address()
    }

    /// Returns the lab's node that has the machine's network, for cuts and partitions.
    #[must_use]
    pub fn network(self) -> Node<'a> {
        self.node
    }

    /// Runs a shell script as root through SSH. It ends at the first command that fails, which is not an error.
    pub fn run(self, script: &str) -> Result<Output> {
        self.run_with(script, b"")
    }

    /// Runs a script that must succeed, and returns its trimmed standard output.
    pub fn ok(self, script: &str) -> Result<String> {
        Ok(self.run(script)?.checked()?.stdout.trim().to_owned())
    }

    /// Copies a file with its mode into a folder of the machine, which is created if it is missing.
    pub fn copy(self, file: &Path, folder: &str) -> Result<()> {
        use std::os::unix::fs::PermissionsExt;
        let data = fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
        let mode = fs::metadata(file)?.permissions().mode() & 0o777;
        let name = file.file_name().unwrap_or_default().display();
        let script = format!("install -D -m {mode:o} /dev/stdin '{folder}/{name}'");
        self.run_with(&script, &data)?.checked().map(drop)
    }

    /// Shuts the machine down in order, and boots it with the same disk and a new network namespace.
    pub fn reboot(self) -> Result<()> {
        // The connection may end before the command.
        self.run("systemctl poweroff")?;
        wait_for(format!("{} is off", self.name()), BOOT_LIMIT, || {
            self.is_off()
        })?;
        self.power_on()
    }

    /// Returns true once the machine has shut down. After `systemctl reboot`, too, only [`Self::power_on`] boots it.
    pub fn is_off(self) -> Result<bool> {
        let holder = self.node.holder_pid()?;
        let mounts = procfs::namespace(holder, "mnt");
        Ok(!procfs::processes()?.iter().any(|process| {
            process.id.pid != holder && procfs::namespace(process.id.pid, "mnt") == mounts
        }))
    }

    /// Kills all processes of the machine and disconnects it.
    pub fn power_off(self) -> Result<()> {
        self.node.power_off()
    }

    /// Boots a machine that is off.
    pub fn power_on(self) -> Result<()> {
        self.node.reboot()?;
        remove_cgroup(&self.machines.cgroup.child(self.name()));
        self.boot()?;
        self.wait_booted()
    }

    fn run_with(self, script: &str, input: &[u8]) -> Result<Output> {
        let script = format!("set -e; {script}");
        let words = ["ssh", "-oBatchMode=yes", "-lroot", self.name(), &script];
        run::with_timeout(&mut self.machines.client().command(&words)?, input, LIMIT)
    }

    fn folder(self) -> Result<PathBuf> {
        self.machines.lab.record().node_dir(self.name())
    }

    /// Gives the machine its name, a host key that the client knows, and the client's key.
    pub(super) fn create_files(self) -> Result<()> {
        let upper = self.folder()?.join("mnt/upper");
        let (upper, name, address) = (upper.display(), self.name(), self.address());
        let script = format!(
            r#"
            umask 022
            mkdir -p '{upper}/etc/ssh/sshd_config.d'
            cd '{upper}/etc'
            echo {name} >hostname
            printf '127.0.0.1 localhost\n127.0.1.1 {name}\n' >hosts
            tr -d - </proc/sys/kernel/random/uuid >machine-id
            ssh-keygen -q -t ed25519 -N '' -f ssh/ssh_host_ed25519_key
            echo "{name},{address} $(cat ssh/ssh_host_ed25519_key.pub)" >>~/known_hosts
            cp ~/key.pub ssh/authorized_keys
            echo 'AuthorizedKeysFile /etc/ssh/authorized_keys .ssh/authorized_keys' >ssh/sshd_config.d/tests.conf"#
        );
        self.machines.client().ok(&script).map(drop)
    }

    pub(super) fn boot(self) -> Result<()> {
        let console = File::create(self.folder()?.join("log/console.log"))?;
        let mut child = self
            .node
            .command([files::script("boot"), files::root()?])?
            .arg(self.machines.cgroup.child(self.name()))
            .args(cgroup::hierarchies())
            .stdin(Stdio::null())
            .stdout(console.try_clone()?)
            .stderr(console)
            .spawn()
            .with_context(|| format!("cannot boot {}", self.name()))?;
        thread::spawn(move || child.wait());
        Ok(())
    }

    pub(super) fn wait_booted(self) -> Result<()> {
        let booted = wait_for(format!("{} has booted", self.name()), BOOT_LIMIT, || {
            std::net::TcpStream::connect((self.address(), 22))?;
            self.ok("systemctl is-system-running --wait || true")?;
            Ok(true)
        });
        let console = self.folder()?.join("log/console.log");
        booted.with_context(|| fs::read_to_string(console).unwrap_or_default())
    }
}
