//! Test environment: a temporary directory with a runtime, and containers that run busybox.

use super::*;
use serde_json::{Value, json};

pub struct World {
    pub dir: tempfile::TempDir,
    pub runtime: Runtime,
}

pub fn busybox() -> PathBuf {
    ["/bin/busybox", "/usr/bin/busybox"]
        .into_iter()
        .map(PathBuf::from)
        .find(|p| p.exists())
        .expect("busybox is missing: install the package busybox-static")
}

pub fn runtime(run_dir: &Path) -> Runtime {
    let shim = ShimCommand {
        program: env!("CARGO_BIN_EXE_runtime-shim").into(),
        args: vec![],
    };
    Runtime::new(RuntimeConfig::new(run_dir.to_owned(), shim)).unwrap()
}

impl World {
    pub fn new() -> Self {
        assert!(
            nix::unistd::geteuid().is_root(),
            "these tests start containers: run them as root"
        );
        let dir = tempfile::tempdir().unwrap();
        let runtime = runtime(&dir.path().join("run"));
        Self { dir, runtime }
    }

    pub fn rootfs(&self, id: &str) -> PathBuf {
        let root = self.dir.path().join("root").join(id);
        for part in ["bin", "tmp", "etc"] {
            fs::create_dir_all(root.join(part)).unwrap();
        }
        fs::copy(busybox(), root.join("bin/busybox")).unwrap();
        for applet in [
            "sh", "sleep", "echo", "cat", "id", "hostname", "env", "true", "false", "pwd", "head",
            "seq", "setsid", "tty", "stty", "grep", "tr",
        ] {
            symlink("busybox", root.join("bin").join(applet)).unwrap();
        }
        root
    }

    pub fn log(&self, id: &str) -> PathBuf {
        self.dir.path().join("log").join(id)
    }

    /// Returns a container that runs a shell script, and its OCI configuration.
    pub fn container(&self, script: &str) -> (ContainerSpec, Value) {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let id = format!(
            "rt-{}-{}",
            std::process::id(),
            NEXT.fetch_add(1, Ordering::Relaxed)
        );
        let mount = |target: &str, kind: &str| json!({ "destination": target, "type": kind, "source": kind });
        let device = |major: u32, minor: u32| json!({ "allow": true, "type": "c", "major": major, "minor": minor, "access": "rwm" });
        let terminals = json!({
            "destination": "/dev/pts", "type": "devpts", "source": "devpts",
            "options": ["newinstance", "ptmxmode=0666", "mode=0620"],
        });
        let devices = json!([
            device(1, 3), device(1, 5), device(5, 0), device(5, 2),
            { "allow": true, "type": "c", "major": 136, "access": "rwm" },
        ]);
        let capabilities = ["CAP_SETUID", "CAP_SETGID", "CAP_KILL"];
        let namespaces = ["pid", "ipc", "uts", "mount", "network"];
        let namespaces = namespaces.map(|kind| json!({ "type": kind }));
        let config = json!({
            "ociVersion": "1.0.2",
            "root": { "path": self.rootfs(&id) },
            "process": {
                "user": { "uid": 0, "gid": 0 },
                "args": ["/bin/sh", "-c", script],
                "env": ["PATH=/bin"],
                "cwd": "/",
                "capabilities": { "bounding": capabilities, "effective": capabilities, "permitted": capabilities },
            },
            "mounts": [mount("/proc", "proc"), mount("/dev", "tmpfs"), terminals],
            "linux": {
                "namespaces": namespaces,
                "resources": { "devices": devices },
            },
        });
        (ContainerSpec::new(id.clone(), self.log(&id)), config)
    }

    /// Starts a container.
    pub async fn start(&self, spec: ContainerSpec, config: Value) -> Result<Started, Error> {
        let config = serde_json::from_value(config).unwrap();
        self.runtime.run(spec, config, vec![]).await
    }

    pub async fn run(&self, script: &str) -> String {
        let (spec, config) = self.container(script);
        let id = spec.id.clone();
        self.start(spec, config).await.unwrap();
        id
    }

    /// Starts a shell script in a container.
    pub async fn exec(&self, id: &str, script: &str, spec: ExecSpec) -> ExecSession {
        let args = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
        let started = self.runtime.exec(id, ExecSpec { args, ..spec });
        started.await.unwrap()
    }

    pub async fn wait(&self, id: &str) -> ExitStatus {
        tokio::time::timeout(LONG, self.runtime.wait(id))
            .await
            .expect("the container did not end")
            .unwrap()
    }

    pub async fn lines(&self, id: &str, query: LogQuery) -> Vec<(Stream, String)> {
        let mut lines = self.runtime.logs(id, self.log(id), query).await.unwrap();
        let mut all = Vec::new();
        while let Some(line) = tokio::time::timeout(LONG, lines.next())
            .await
            .expect("the log did not end")
        {
            let line = line.unwrap();
            all.push((line.stream, String::from_utf8(line.bytes).unwrap()));
        }
        all
    }

    pub async fn clean(&self, id: &str) {
        self.runtime.delete(id).await.unwrap();
        assert!(!self.dir.path().join("run").join(id).exists());
        assert_eq!(cgroups_named(id), Vec::<PathBuf>::new(), "cgroups remain");
    }
}

pub fn cgroups_named(id: &str) -> Vec<PathBuf> {
    fn walk(dir: &Path, id: &str, depth: u32, found: &mut Vec<PathBuf>) {
        let Ok(entries) = fs::read_dir(dir) else {
            return;
        };
        for entry in entries
            .flatten()
            .filter(|e| e.file_type().is_ok_and(|t| t.is_dir()))
        {
            if entry.file_name().to_str() == Some(id) {
                found.push(entry.path());
            } else if depth > 0 {
                walk(&entry.path(), id, depth - 1, found);
            }
        }
    }
    let mut found = Vec::new();
    walk(Path::new("/sys/fs/cgroup"), id, 5, &mut found);
    found
}

/// Returns the output of an exec process.
pub async fn output(mut session: ExecSession) -> Vec<String> {
    let mut text = String::new();
    let mut stdout = session.stdout.take().unwrap();
    stdout.read_to_string(&mut text).await.unwrap();
    assert_eq!(session.wait().await.unwrap(), 0);
    text.lines().map(str::to_owned).collect()
}

/// Waits until a condition holds. Panics with the condition's last error after [`LONG`].
pub async fn eventually(mut condition: impl FnMut() -> Result<(), String>) {
    let until = std::time::Instant::now() + LONG;
    while let Err(error) = condition() {
        assert!(std::time::Instant::now() < until, "{error}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}
