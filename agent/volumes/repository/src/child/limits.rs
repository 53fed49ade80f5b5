//! Keeps the process from competing with containers for processors, disks and memory.

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::resource::{Resource, setrlimit};
use nix::unistd::Pid;

const NICENESS: i32 = 5;
/// The lowest level of the class "best effort". The class "idle" could starve a backup.
const IO_PRIORITY: i32 = 2 << 13 | 7;
/// rustic_core starts threads and fills buffers for each processor that it may use.
const PROCESSORS_MAX: usize = 8;
/// The limit counts reserved memory too, such as the stacks of threads.
const MEMORY_LIMIT_BYTES_MIN: u64 = 2 << 30;

/// Applies the limits to this thread and to later ones. A limit that is refused stays as it was.
pub fn apply() {
    // SAFETY: none of the calls takes a pointer, and the process has one thread.
    unsafe {
        libc::setpriority(libc::PRIO_PROCESS, 0, NICENESS);
        libc::syscall(libc::SYS_ioprio_set, 1, 0, IO_PRIORITY);
        // Chunks and packs reuse their memory, instead of mapping and clearing it each time.
        libc::mallopt(libc::M_MMAP_THRESHOLD, 32 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 64 << 20);
        libc::mallopt(libc::M_ARENA_MAX, 4);
    }
    let _ = nix::sys::prctl::set_name(c"clusterd-backup");
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    // A core file would contain the keys.
    let _ = setrlimit(Resource::RLIMIT_CORE, 0, 0);
    // Only the index grows with the repository, by about 100 bytes for each MiB or small file.
    if let Ok(system) = nix::sys::sysinfo::sysinfo() {
        let bytes = (system.ram_total() / 2).max(MEMORY_LIMIT_BYTES_MIN);
        let _ = setrlimit(Resource::RLIMIT_DATA, bytes, bytes);
    }
    let _ = limit_processors();
}

fn limit_processors() -> nix::Result<()> {
    let allowed = sched_getaffinity(Pid::from_raw(0))?;
    let all = (0..CpuSet::count()).filter(|&processor| allowed.is_set(processor) == Ok(true));
    let mut chosen = CpuSet::new();
    for processor in all.rev().take(PROCESSORS_MAX) {
        chosen.set(processor)?;
    }
    sched_setaffinity(Pid::from_raw(0), &chosen)
}
