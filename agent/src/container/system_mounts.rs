//! File systems of the kernel that every container has, such as `/proc` and `/dev`.

use super::input::ContainerInput;
use serde_json::{Value, json};

/// Size of `/dev/shm` in bytes if the service doesn't set it; Docker's default.
const SHM_SIZE: u64 = 64 << 20;

/// Returns the mounts in the order in which they must be made. The list is Docker's.
pub(super) fn system_mounts(input: &ContainerInput<'_>) -> Vec<Value> {
    let spec = input.spec;
    let mount = |target: &str, kind: &str, source: &str, options: &[&str]| json!({ "destination": target, "type": kind, "source": source, "options": options });
    let mut mounts = vec![
        mount("/proc", "proc", "proc", &["nosuid", "noexec", "nodev"]),
        mount(
            "/dev",
            "tmpfs",
            "tmpfs",
            &["nosuid", "strictatime", "mode=755", "size=65536k"],
        ),
        mount(
            "/dev/pts",
            "devpts",
            "devpts",
            &[
                "nosuid",
                "noexec",
                "newinstance",
                "ptmxmode=0666",
                "mode=0620",
                "gid=5",
            ],
        ),
    ];
    let protected = ["nosuid", "noexec", "nodev"];
    if spec.host_namespaces.ipc {
        for path in ["/dev/shm", "/dev/mqueue"] {
            let options = [&protected[..], &["bind", "rprivate"]].concat();
            mounts.push(mount(path, "bind", path, &options));
        }
    } else {
        let size = format!("size={}", spec.shm_size.unwrap_or(SHM_SIZE));
        let options = [&protected[..], &["mode=1777", &size]].concat();
        mounts.push(mount("/dev/shm", "tmpfs", "shm", &options));
        mounts.push(mount("/dev/mqueue", "mqueue", "mqueue", &protected));
    }
    let access = if spec.privileged { "rw" } else { "ro" };
    let options = [&protected[..], &[access]].concat();
    mounts.push(mount("/sys", "sysfs", "sysfs", &options));
    let options = [&protected[..], &["relatime", access]].concat();
    mounts.push(mount("/sys/fs/cgroup", "cgroup", "cgroup", &options));
    mounts
}
