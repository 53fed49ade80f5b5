//! The dashboard in Chromium.
//!
//! The browser runs on the lab's neighbour: it aborts requests when an interface of its host changes, as those of the
//! machine and of the nodes do.

pub mod browser;
mod local;
mod published;

use anyhow::Result;
use cluster_tests::{Lab, paths};
use std::process::Child;

use cluster_tests::shell::Shell;

/// A process that is killed on drop.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs a scenario in a lab with a neighbour. The first node has the image `busybox:1`.
pub fn in_lab(nodes: usize, managers: usize, scenario: fn(&Lab) -> Result<()>) {
    let builder = Lab::builder().nodes(nodes).managers(managers);
    let lab = builder.neighbour().up().expect("a lab");
    let image = paths::image("busybox").expect("the image");
    let loaded = Shell(lab.node(1)).ok(&format!("c image load -i '{}'", image.display()));
    lab.passes(loaded.and_then(|_| scenario(&lab)));
}
