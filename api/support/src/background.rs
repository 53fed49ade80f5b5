//! The priority of our own work, which yields to the user's services: builds, backups, restores and restore tests.
//!
//! A container gets these values through its configuration, and a process of the node through [`enter`].

/// CPU weight: an eighth of a container's default.
pub const CPU_SHARES: u64 = 128;
/// Makes a process the kernel's first choice when memory runs out.
pub const OOM_SCORE_ADJ: i32 = 1_000;
/// Name of the processes' cgroup, which is beside those of the containers.
pub const CGROUP: &str = "background";

#[cfg(target_os = "linux")]
pub use linux::{enter, lower_priority};

#[cfg(target_os = "linux")]
mod linux {
    use std::ffi::CStr;
    use std::io::Write;

    const NICENESS: i32 = 5;
    /// The lowest level of the class "best effort". The class "idle" could starve a backup.
    const IO_PRIORITY: i32 = 2 << 13 | 7;

    /// Makes this process, which has one thread, background work. A setting that is refused stays as it was. Safe after a fork.
    pub fn enter() {
        lower_priority();
        write_number(
            libc::AT_FDCWD,
            c"/proc/self/oom_score_adj",
            super::OOM_SCORE_ADJ as u64,
        );
        // The default weight is 1,024 with cgroup v1, and 100 with cgroup v2.
        join(
            c"/sys/fs/cgroup/cpu/clusterd/background",
            c"cpu.shares",
            super::CPU_SHARES,
        );
        join(
            c"/sys/fs/cgroup/clusterd/background",
            c"cpu.weight",
            super::CPU_SHARES * 100 / 1_024,
        );
    }

    /// Lets other work go before that of this thread: on disks, and on CPUs within its cgroup.
    pub fn lower_priority() {
        // SAFETY: the calls take no pointers.
        unsafe {
            libc::setpriority(libc::PRIO_PROCESS, 0, NICENESS);
            libc::syscall(libc::SYS_ioprio_set, 1, 0, IO_PRIORITY);
        }
    }

    /// Moves this process to a cgroup with a CPU weight. The cgroup's parent exists only while the node has a container.
    fn join(cgroup: &CStr, weight_file: &CStr, weight: u64) {
        // SAFETY: the path is a string with its end, and only this function uses the descriptor.
        unsafe {
            libc::mkdir(cgroup.as_ptr(), 0o755);
            let dir = libc::open(cgroup.as_ptr(), libc::O_PATH | libc::O_CLOEXEC);
            if write_number(dir, weight_file, weight) {
                write_number(dir, c"cgroup.procs", 0);
            }
            libc::close(dir);
        }
    }

    /// Writes to a file of the kernel without allocating memory. Returns true if that has worked.
    fn write_number(dir: libc::c_int, name: &CStr, number: u64) -> bool {
        let mut text = std::io::Cursor::new([0_u8; 20]);
        // The buffer has room for any number.
        let _ = write!(text, "{number}");
        // SAFETY: the name is a string with its end, the length is within the buffer, and only this function uses the descriptor.
        unsafe {
            let file = libc::openat(dir, name.as_ptr(), libc::O_WRONLY | libc::O_CLOEXEC);
            let written = libc::write(
                file,
                text.get_ref().as_ptr().cast(),
                text.position() as usize,
            );
            libc::close(file);
            written > 0
        }
    }
}
