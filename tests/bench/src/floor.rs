//! Row `floor-100`: the kernel's share of starting 100 tasks.
//!
//! One loop for each processor creates what a task has: five namespaces, a link to a bridge and one to the host, an overlay
//! as its root with `/proc`, `/dev` and `/sys`, and its process. There is no state, cgroup, seccomp filter, firewall rule or log.

use std::{
    ffi::CString,
    fs::{self, File},
    net::Ipv4Addr,
    path::Path,
    sync::Barrier,
    time::Instant,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use ipnet::Ipv4Net;
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, clone, setns, unshare},
    sys::{
        signal::{Signal, kill},
        stat::{Mode, SFlag, makedev, mknod},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{Pid, chdir, pivot_root},
};
use overlay::{
    linux::{Ns, Rtnl, create_bridge, create_link, route_veth},
    plan::{BRIDGE, LinkState, PeerNs},
};

use super::{COMMAND, figure::Figure};
use cluster_tests::paths;

/// Name of the measurement.
pub const ROWS: [&str; 1] = ["floor-100"];

const TASKS: u8 = 100;
const RUNS: usize = 3;
const STACK_BYTES: usize = 64 << 10;
const NONE: Option<&str> = None;

/// Measures the seconds until all processes have been executed.
///
/// # Errors
/// If the kernel refuses a step.
pub fn measure() -> Result<Vec<Figure>> {
    let runs = (0..RUNS).map(|_| run(TASKS)).collect::<Result<Vec<_>>>()?;
    Ok(Vec::from_iter(Figure::of(ROWS[0], "ours", "s", &runs)))
}

fn run(tasks: u8) -> Result<f64> {
    let labs = paths::labs()?;
    fs::create_dir_all(&labs)?;
    let dir = tempfile::Builder::new().prefix(".floor").tempdir_in(labs)?;
    unpack_layer(&dir.path().join("lower"))?;
    let loops = std::thread::available_parallelism()?.get();
    let (dir, all_started, start) = (dir.path(), &Barrier::new(loops), Instant::now());
    std::thread::scope(|scope| {
        let spawn = |first| {
            scope.spawn(move || {
                let mut processes = Processes::default();
                let numbers = (1..=tasks).skip(first).step_by(loops);
                let started = start_all(dir, numbers, &mut processes);
                all_started.wait();
                let seconds = start.elapsed().as_secs_f64();
                started.and_then(|()| processes.check()).map(|()| seconds)
            })
        };
        let threads: Vec<_> = (0..loops).map(spawn).collect();
        threads.into_iter().try_fold(0.0, |longest: f64, thread| {
            let seconds = thread.join().map_err(|_| anyhow!("a loop panicked"))??;
            Ok(longest.max(seconds))
        })
    })
}

fn unpack_layer(to: &Path) -> Result<()> {
    let mut image = tar::Archive::new(File::open(paths::image("busybox")?)?);
    for entry in image.entries()? {
        let entry = entry?;
        if entry.path()?.ends_with("layer.tar") {
            tar::Archive::new(entry).unpack(to)?;
            return ["proc", "dev", "sys"]
                .iter()
                .try_for_each(|name| Ok(fs::create_dir_all(to.join(name))?));
        }
    }
    bail!("the image busybox has no layer")
}

/// Starts tasks from the calling thread, which gets a network namespace of its own as their host.
fn start_all(dir: &Path, numbers: impl Iterator<Item = u8>, started: &mut Processes) -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNET)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let host = Rtnl::open_here(runtime.handle())?;
        create_bridge(&host).await?;
        for number in numbers {
            let ns = Ns::anonymous()?;
            connect(&host, &ns, number).await?;
            started.0.push(execute(dir, &ns, number)?);
        }
        Ok(())
    })
}

async fn connect(host: &Rtnl, ns: &Ns, number: u8) -> Result<()> {
    let inside = Rtnl::open(ns)?;
    let address = |link| Ipv4Addr::new(10, link, 0, number);
    for (link, bridge) in [(0, Some(BRIDGE)), (1, None)] {
        let state = LinkState {
            peer_ns: PeerNs::Host,
            peer: format!("v{link}-{number}"),
            mac: [2, 0, 0, 0, link, number],
            mtu: 1450,
            addr: Some(Ipv4Net::new(address(link), 24)?),
            addr6: None,
        };
        create_link(host, bridge, &inside, ns, &format!("eth{link}"), &state).await?;
    }
    let own = Ipv4Addr::new(10, 1, 0, 254);
    Ok(route_veth(host, &format!("v1-{number}"), own, address(1)).await?)
}

/// Starts a task's process, and returns once that has executed its program.
fn execute(dir: &Path, ns: &Ns, number: u8) -> Result<Pid> {
    let [upper, work, root] = ["upper", "work", "root"].map(|of| dir.join(format!("{of}{number}")));
    [&upper, &work, &root].iter().try_for_each(fs::create_dir)?;
    let layers = format!(
        "lowerdir={}/lower,upperdir={},workdir={}",
        dir.display(),
        upper.display(),
        work.display()
    );
    let (layers, root) = (
        CString::new(layers)?,
        CString::new(root.into_os_string().into_encoded_bytes())?,
    );
    let words = COMMAND.map(CString::new);
    let words = words.into_iter().collect::<Result<Vec<_>, _>>()?;
    let mut pointers: Vec<_> = words.iter().map(|word| word.as_ptr()).collect();
    pointers.push(std::ptr::null());
    let enter = || -> nix::Result<()> {
        setns(ns, CloneFlags::CLONE_NEWNET)?;
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
        let (overlay, flags) = (Some("overlay"), MsFlags::empty());
        mount(overlay, &*root, overlay, flags, Some(&*layers))?;
        chdir(&*root)?;
        for (kind, at) in [("proc", "proc"), ("tmpfs", "dev"), ("sysfs", "sys")] {
            mount(Some(kind), at, Some(kind), flags, NONE)?;
        }
        mknod("dev/null", SFlag::S_IFCHR, Mode::all(), makedev(1, 3))?;
        pivot_root(".", ".")?;
        umount2(".", MntFlags::MNT_DETACH)?;
        // SAFETY: strings with their ends, and a list that ends with null.
        unsafe { libc::execv(c"/bin/sh".as_ptr(), pointers.as_ptr()) };
        Err(nix::Error::last())
    };
    let child = Box::new(|| enter().map_or_else(|errno| errno as isize, |()| 0));
    let flags = CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWPID
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWIPC
        | CloneFlags::CLONE_VM
        | CloneFlags::CLONE_VFORK;
    let mut stack = vec![0; STACK_BYTES];
    // SAFETY: the child only makes system calls, on a stack that outlives it: this thread is suspended until the child has
    // executed its program or has ended.
    unsafe { clone(child, &mut stack, flags, Some(libc::SIGCHLD)) }
        .context("cannot start a process")
}

/// First processes of tasks. Dropping kills them, which removes their namespaces, links and mounts.
#[derive(Default)]
struct Processes(Vec<Pid>);

impl Processes {
    /// Fails if a process has ended.
    fn check(&mut self) -> Result<()> {
        let mut ended = Vec::new();
        self.0
            .retain(|pid| match waitpid(*pid, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) => true,
                other => {
                    ended.push(other);
                    false
                }
            });
        ensure!(
            ended.is_empty(),
            "processes have ended, with errno as their code: {ended:?}"
        );
        Ok(())
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for pid in &self.0 {
            let _ = kill(*pid, Signal::SIGKILL);
        }
        for pid in &self.0 {
            let _ = waitpid(*pid, None);
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_bare_loop_starts_processes_that_keep_running() {
        assert!(super::run(3).expect("this test needs root") > 0.0);
    }
}
