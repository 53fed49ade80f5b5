//! An S3 server for the tests of backups, and the real restic.

mod server;

pub use server::{ACCESS_KEY, BUCKET, S3Server, SECRET_KEY, restic, tool};

use crate::Lab;

impl S3Server {
    /// Starts a server that all nodes of the lab can reach. It runs outside the nodes.
    pub fn start(lab: &Lab) -> anyhow::Result<Self> {
        Self::listen(lab.host_address()?, &[])
    }
}
