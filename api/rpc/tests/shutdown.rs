//! A shutdown applies to the whole process, so its test has a program of its own.

use std::sync::mpsc;
use std::time::Duration;
use tokio::runtime::Runtime;

#[test]
fn timers_work_until_blocking_work_has_ended() {
    let runtime = Runtime::new().unwrap();
    let handle = runtime.handle().clone();
    let (sender, steps) = mpsc::channel();
    runtime.spawn(async move {
        rpc::blocking(|| {
            sender.send("begun").unwrap();
            // Panics if the runtime stops its timers meanwhile.
            handle.block_on(tokio::time::sleep(Duration::from_millis(90)));
            sender.send("ended").unwrap();
        });
    });
    assert_eq!(steps.recv(), Ok("begun"));
    rpc::shut_down(runtime);
    assert_eq!(steps.recv(), Ok("ended"));
}
