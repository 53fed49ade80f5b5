//! The child process. One thread performs the operation; the main thread reports its progress, and
//! ends the process at the result, at the first failure in any thread, or when the input closes.

pub mod failure;
mod limits;
pub mod progress;

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::error::{ErrorKind, Result};
use crate::lock::Locks;
use crate::parent::Message;
use crate::request::{AnyOperation, Progress, Request};
use crate::{operations, store};

const TICK: Duration = Duration::from_millis(250);
/// Longest time for removing the lock after a failure.
const RELEASE_TIME: Duration = Duration::from_secs(4);

/// Performs the request on the standard input. Must be called before the process has a second thread.
pub fn main() -> ExitCode {
    // `restic unlock` sends this signal to test whether the holder of a lock is alive.
    // SAFETY: installs no handler.
    unsafe { libc::signal(libc::SIGHUP, libc::SIG_IGN) };
    limits::apply();
    failure::catch_warnings_and_panics();
    let (message, code) = match supervise() {
        Ok(output) => (Message::Done(output), 0),
        Err(error) => (Message::Failed(error), 1),
    };
    send(&message);
    // SAFETY: takes no pointers. Unlike `exit`, runs no destructors under the remaining threads.
    unsafe { libc::_exit(code) }
}

fn supervise() -> Result<Value> {
    let mut line = String::new();
    let _ = io::stdin().read_line(&mut line);
    // The parser's message could quote a secret.
    let request: Request<AnyOperation> = serde_json::from_str(&line)
        .map_err(|_| ErrorKind::Invalid.error("the standard input has no valid request"))?;
    limits::set_priority(&request.operation);
    let mut store = store::open(&request.access)?;
    if let Some(folder) = &request.access.cache {
        store = store::cache::around(store, folder, &request.operation);
    }
    let locks = Arc::new(Locks::new(store.clone()));

    let (sender, results) = mpsc::channel();
    thread::spawn({
        let locks = locks.clone();
        move || sender.send(operations::perform(request, store, locks))
    });
    let mut reported = Progress::default();
    let error = loop {
        match results.recv_timeout(TICK) {
            // The result counts even after a late failure, because the snapshot is saved.
            Ok(Ok(output)) => return Ok(output),
            Ok(Err(error)) => break error,
            Err(_) => {}
        }
        if let Err(error) = failure::check().and_then(|()| locks.check()) {
            break error;
        }
        let progress = progress::current();
        if progress != reported {
            send(&Message::Progress(progress));
            reported = progress;
        }
    };
    let error = failure::record(error);
    let (sender, released) = mpsc::channel();
    thread::spawn(move || {
        locks.release();
        sender.send(())
    });
    let _ = released.recv_timeout(RELEASE_TIME);
    Err(error)
}

fn send(message: &Message<Value>) {
    let line = serde_json::to_string(message).expect("messages are valid JSON");
    // A parent that has gone has also closed the input, which ends the operation.
    let _ = writeln!(io::stdout(), "{line}");
}
