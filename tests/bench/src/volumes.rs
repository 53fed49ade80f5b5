//! Row `volumes`: `clusterctl volume move` beside `rsync -a` over ssh.
//!
//! Each measurement has a new lab and a newly written, synced volume. The service records its own starts and stops in
//! the volume. For a trial, `VOLUMES_DIVISOR=100` makes the volumes that many times smaller.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::checks::strict_shell;
use super::{IMAGE, docker::seconds, figure::Figure, memory};
use cluster_tests::{Lab, Node, paths, run, wait_for};

/// Names of this module's measurements.
pub const ROWS: [&str; 1] = ["volumes"];

const REPEATS: usize = 3;
const LIMIT: Duration = Duration::from_secs(1800);
const START_LIMIT: Duration = Duration::from_secs(60);
pub(super) const VOLUME_BYTES: u64 = 2_000_000_000;
pub(super) const FILES: u64 = 50_000;
/// The service rewrites one file of each folder.
const FILES_PER_FOLDER: u64 = 100;

/// Rewrites the first `$BYTES` of 1 % of the files, with a pause of a second after each pass. All nodes have the same
/// uptime, which has a resolution of 10 ms.
///
/// Each file starts with its own name, so that a backup can't store all of them as one chunk. The script runs without pipefail,
/// because `base64` always ends with SIGPIPE.
const SERVICE: &str = r#"
note() { read now rest </proc/uptime; echo "$1 $now" >>/data/times; }
trap 'note stop; exit 0' TERM
note start
while :; do
    block=$(base64 /dev/urandom | head -c $((BYTES - 20)))
    [ -n "$block" ]
    for file in /data/*/0; do if [ -f "$file" ]; then echo -n "$file$block" 1<>"$file"; fi; done
    sleep 1
done &
wait"#;

/// Starts an sshd at `$address` with its own keys and accounts, and writes the client's configuration.
const SSHD: &str = r#"
ssh-keygen -q -t ed25519 -N '' -f host_key
ssh-keygen -q -t ed25519 -N '' -f key
sed "s/^/$address /" host_key.pub >known_hosts
printf '%s\n' 'root:*:0:0::/srv:/bin/sh' 'sshd:*:100:65534::/run/sshd:/bin/false' >passwd
printf '%s\n' "ListenAddress $address" "HostKey $PWD/host_key" "AuthorizedKeysFile $PWD/key.pub" \
    'AuthenticationMethods publickey' 'StrictModes no' 'PidFile none' >sshd_config
printf '%s\n' 'Host target' "HostName $address" "IdentityFile $PWD/key" 'IdentityAgent none' \
    "UserKnownHostsFile $PWD/known_hosts" 'BatchMode yes' >ssh_config
mkdir -m 755 /run/sshd
mount --bind passwd /etc/passwd
"$(command -v sshd)" -De -f "$PWD/sshd_config" >sshd.log 2>&1 &"#;

const RSYNC: &str = "rsync -a -e 'ssh -F ssh_config' /var/lib/clusterd/volumes/old_data/_data/ \
    target:/var/lib/clusterd/volumes/new_data/_data/";
pub(super) const SYNC: &str = "sync -f /var/lib/clusterd";

/// The row, unit and value of one run.
pub(super) type Sample = (String, &'static str, f64);

/// The values of all runs, by row.
#[derive(Default)]
pub(super) struct Samples(Vec<(String, &'static str, Vec<f64>)>);

impl Samples {
    pub fn add(&mut self, samples: Vec<Sample>) {
        for (row, unit, value) in samples {
            eprintln!("{row}: {value:.2} {unit}");
            match self.0.iter_mut().find(|(known, ..)| *known == row) {
                Some((.., runs)) => runs.push(value),
                None => self.0.push((row, unit, vec![value])),
            }
        }
    }

    pub fn figures(&self) -> Vec<Figure> {
        let rows = self.0.iter();
        rows.filter_map(|(row, unit, runs)| Figure::of(row, "ours", unit, runs))
            .collect()
    }
}

/// Returns the factor by which the volumes are smaller than normal.
pub(super) fn divisor() -> Result<u64> {
    let divisor = std::env::var("VOLUMES_DIVISOR").map_or(Ok(1), |text| text.parse::<u64>());
    Ok(divisor.context("invalid VOLUMES_DIVISOR")?.max(1))
}

/// Measures the first copy, the time for which the service is stopped, and the daemons' memory.
pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let divisor = divisor()?;
    let setup =
        |files: u64| Setup::up_after("", bin_dir, files.div_ceil(divisor), VOLUME_BYTES / divisor);
    let mut samples = Samples::default();
    for _ in 0..REPEATS {
        samples.add(setup(FILES)?.rsync_while_running()?);
        samples.add(setup(FILES)?.stop_rsync_start(false)?);
        samples.add(setup(FILES)?.stop_rsync_start(true)?);
        samples.add(setup(FILES)?.move_volume("volumes")?);
    }
    samples.add(setup(10 * FILES)?.move_volume("volumes-500k-files")?);
    samples.add(setup(1)?.move_volume("volumes-one-file")?);
    Ok(samples.figures())
}

/// A lab of two nodes in which the stack `old` runs with a full volume.
pub(super) struct Setup {
    pub lab: Lab,
    /// Number of the node with the volume.
    source: usize,
    files: u64,
    file_bytes: u64,
}

impl Setup {
    /// Runs `script` on both nodes before the volume exists.
    pub fn up_after(script: &str, bin_dir: &Path, files: u64, bytes: u64) -> Result<Self> {
        let lab = Lab::builder().bin_dir(bin_dir.to_owned()).up()?;
        let image = paths::image("busybox")?.display().to_string();
        for node in lab.nodes() {
            node.run_ok(["clusterctl", "image", "load", "-i", &image])?;
        }
        let mut setup = Self {
            lab,
            source: 1,
            files,
            file_bytes: bytes / files,
        };
        for node in setup.lab.nodes() {
            setup.sh(node, script)?;
        }
        // A constraint would forbid the move, so the scheduler chooses the source.
        setup.deploy("old", &[])?;
        if !setup.volume(setup.source(), "old")?.exists() {
            setup.source = 2;
        }
        let volume = setup.volume(setup.source(), "old")?;
        let random = File::open("/dev/urandom")?;
        for number in 0..files {
            let path = file(&volume, number);
            fs::create_dir_all(path.parent().context("no folder")?)?;
            io::copy(
                &mut (&random).take(setup.file_bytes),
                &mut File::create(path)?,
            )?;
        }
        nix::unistd::syncfs(File::open(volume)?)?;
        Ok(setup)
    }

    /// Returns the total size of the files that [`Self::check_files`] expects.
    pub fn bytes(&self) -> u64 {
        self.files * self.file_bytes
    }

    pub fn source(&self) -> Node<'_> {
        self.lab.node(self.source)
    }

    fn target(&self) -> Node<'_> {
        self.lab.node(3 - self.source)
    }

    /// Returns the machine's path of a node's volumes, which includes the node's own mounts.
    pub fn volumes(&self, node: Node<'_>) -> Result<PathBuf> {
        Ok(format!("/proc/{}/root/var/lib/clusterd/volumes", node.holder_pid()?).into())
    }

    /// Returns the machine's path of a stack's volume.
    fn volume(&self, node: Node<'_>, stack: &str) -> Result<PathBuf> {
        Ok(self.volumes(node)?.join(format!("{stack}_data/_data")))
    }

    pub fn sh(&self, node: Node<'_>, script: &str) -> Result<String> {
        sh(&self.lab, node, script)
    }

    pub fn clusterctl(&self, words: &str) -> Result<String> {
        self.sh(self.lab.node(1), &format!("clusterctl {words}"))
    }

    fn deploy(&self, stack: &str, constraints: &[String]) -> Result<()> {
        let file = json!({
            "services": {"t": {
                "image": IMAGE,
                "command": ["sh", "-ec", SERVICE.replace('$', "$$")],
                "environment": {"BYTES": self.file_bytes.min(VOLUME_BYTES / FILES)},
                "volumes": ["data:/data"],
                "deploy": {"placement": {"constraints": constraints}},
            }},
            "volumes": {"data": {}},
        });
        fs::write(self.lab.record().dir()?.join("stack.yml"), file.to_string())?;
        self.clusterctl(&format!("deploy -c stack.yml {stack}"))
            .map(drop)
    }

    /// Waits until the service has recorded its first start (0), its stop (1) or its second start (2). Returns the time.
    fn event_s(&self, node: Node<'_>, stack: &str, index: usize) -> Result<f64> {
        let (event, mut time) = (["start", "stop"][index % 2], 0.0);
        let path = self.volume(node, stack)?.join("times");
        wait_for(format!("{stack} records a {event}"), START_LIMIT, || {
            let text = fs::read_to_string(&path)?;
            let found = text
                .lines()
                .nth(index)
                .and_then(|line| line.strip_prefix(event));
            time = found
                .with_context(|| format!("found {text:?}"))?
                .trim()
                .parse()?;
            Ok(true)
        })?;
        Ok(time)
    }

    /// Returns the time for which the service was stopped, and checks that the target has all files.
    fn stopped_s(&self, stack: &str) -> Result<f64> {
        let started = self.event_s(self.target(), stack, 2)?;
        self.check_files(&self.volume(self.target(), stack)?)?;
        Ok(started - self.event_s(self.target(), stack, 1)?)
    }

    /// Checks that a copy of the volume has all files.
    pub fn check_files(&self, copy: &Path) -> Result<()> {
        for path in (0..self.files).map(|number| file(copy, number)) {
            let is_whole = fs::metadata(&path).is_ok_and(|found| found.len() == self.file_bytes);
            ensure!(is_whole, "{} is missing or incomplete", path.display());
        }
        Ok(())
    }

    /// Returns the size of the source volume and the number of files that change. Fails if a file is incomplete, or if the
    /// service has restarted or doesn't rewrite its files.
    pub fn checked_data(&self, prefix: &str) -> Result<Vec<Sample>> {
        let volume = self.volume(self.source(), "old")?;
        self.check_files(&volume)?;
        let before = self.rewritten_prefixes(&volume)?;
        wait_for("the service rewrites its files", START_LIMIT, || {
            let after = self.rewritten_prefixes(&volume)?;
            Ok(before.iter().zip(&after).all(|(old, new)| old != new))
        })?;
        let events = fs::read_to_string(volume.join("times"))?;
        ensure!(
            events.lines().count() == 1,
            "the service has restarted: {events}"
        );
        let megabytes = self.bytes() as f64 / 1e6;
        Ok(vec![
            (format!("{prefix}-size"), "MB", megabytes),
            (format!("{prefix}-count"), "files", self.files as f64),
            (format!("{prefix}-rewritten"), "files", before.len() as f64),
        ])
    }

    /// Returns the first bytes of each file that the service rewrites.
    fn rewritten_prefixes(&self, volume: &Path) -> Result<Vec<[u8; 32]>> {
        let mut prefixes = Vec::new();
        for folder in 0..self.files.div_ceil(FILES_PER_FOLDER) {
            let mut prefix = [0; 32];
            File::open(file(volume, folder * FILES_PER_FOLDER))?.read_exact(&mut prefix)?;
            prefixes.push(prefix);
        }
        Ok(prefixes)
    }

    /// Gives the target an sshd and the stopped stack `new` with an empty volume.
    fn prepare_rsync(&self) -> Result<()> {
        self.checked_data("volumes")?;
        let target = self.target();
        self.deploy("new", &[format!("node.hostname=={}", target.name())])?;
        self.event_s(target, "new", 0)?;
        self.clusterctl("service scale new_t=0")?;
        self.event_s(target, "new", 1)?;
        fs::remove_file(self.volume(target, "new")?.join("times"))?;
        self.sh(target, &format!("address={}{SSHD}", target.address()))?;
        wait_for("sshd accepts the key", START_LIMIT, || {
            self.sh(self.source(), "ssh -F ssh_config target true")
                .map(|_| true)
        })
    }

    fn rsync_while_running(&self) -> Result<Vec<Sample>> {
        self.prepare_rsync()?;
        let copy = seconds(|| self.sh(self.source(), RSYNC))?;
        let sync = seconds(|| self.sh(self.target(), SYNC))?;
        self.check_files(&self.volume(self.target(), "new")?)?;
        Ok(vec![
            ("volumes-first-copy-rsync".into(), "s", copy),
            ("volumes-first-copy-rsync-synced".into(), "s", copy + sync),
        ])
    }

    fn stop_rsync_start(&self, sync: bool) -> Result<Vec<Sample>> {
        self.prepare_rsync()?;
        self.clusterctl("service scale --detach old_t=0")?;
        self.event_s(self.source(), "old", 1)?;
        self.sh(self.source(), RSYNC)?;
        let mut row = String::from("volumes-stopped-rsync");
        if sync {
            self.sh(self.target(), SYNC)?;
            row += "-synced";
        }
        self.clusterctl("service scale --detach new_t=1")?;
        Ok(vec![(row, "s", self.stopped_s("new")?)])
    }

    fn move_volume(&self, prefix: &str) -> Result<Vec<Sample>> {
        let data = self.checked_data(prefix)?;
        let mut daemons = Vec::new();
        for (side, node) in [("source", self.source()), ("target", self.target())] {
            let pid = node.clusterd()?.context("clusterd has ended")?.pid;
            memory::reset_peak(pid)?;
            daemons.push((side, pid, memory::peak_mib(pid)?));
        }
        let target = self.target().name();
        let output = self.clusterctl(&format!("volume move old_data {target} --format json"))?;
        let first_copy_ms = serde_json::from_str::<Value>(&output)?["first_copy_ms"]
            .as_f64()
            .with_context(|| format!("no first_copy_ms in {output}"))?;
        let mut samples = vec![
            (format!("{prefix}-first-copy"), "s", first_copy_ms / 1000.0),
            (format!("{prefix}-stopped"), "s", self.stopped_s("old")?),
        ];
        for (side, pid, before) in daemons {
            let growth = memory::peak_mib(pid)? - before;
            samples.push((format!("{prefix}-memory-{side}"), "MiB", growth));
        }
        samples.extend(data);
        Ok(samples)
    }
}

/// Runs a script in the lab's folder, and returns its output.
pub(super) fn sh(lab: &Lab, node: Node<'_>, script: &str) -> Result<String> {
    let dir = lab.record().dir()?.display().to_string();
    let mut command = node.command(strict_shell(&format!("cd \"$0\"\n{script}")))?;
    command.arg(dir);
    Ok(run::with_timeout(&mut command, b"", LIMIT)?
        .checked()?
        .stdout)
}

fn file(volume: &Path, number: u64) -> PathBuf {
    let (folder, name) = (number / FILES_PER_FOLDER, number % FILES_PER_FOLDER);
    volume.join(format!("{folder}/{name}"))
}
