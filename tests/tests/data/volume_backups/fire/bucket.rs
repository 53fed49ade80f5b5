//! A versioned bucket on MinIO, with the policy and the lifecycle rule of the guide.

use anyhow::{Context, Result};
use cluster_tests::s3::tool;
use cluster_tests::shell::Shell;
use std::process::{Child, Stdio};
use tempfile::TempDir;

const GUIDE: &str = include_str!("../../../../../docs/guides/backup-restore.md");
/// The keys that the cluster gets.
pub const KEYS: &str = "AWS_ACCESS_KEY_ID=server\nAWS_SECRET_ACCESS_KEY=server-secret";

pub struct Bucket<'a> {
    host: Shell<'a>,
    server: Child,
    folder: TempDir,
}

/// Returns the block of JSON in the guide that contains a word.
fn json_with(word: &str) -> Result<&'static str> {
    let mut blocks = GUIDE
        .split("```json")
        .skip(1)
        .filter_map(|rest| rest.split("```").next());
    blocks
        .find(|block| block.contains(word))
        .with_context(|| format!("the guide has no {word}"))
}

impl<'a> Bucket<'a> {
    pub fn start(host: Shell<'a>) -> Result<Self> {
        let folder = TempDir::with_prefix_in("minio-", "/var/tmp")?;
        let script = format!(
            "HOME={0} MINIO_ROOT_USER=owner MINIO_ROOT_PASSWORD=owner-secret MINIO_UPDATE=off MINIO_BROWSER=off exec '{1}' server {0}/data",
            folder.path().display(),
            tool("minio")?.display()
        );
        let server = host
            .0
            .command(["sh", "-c", &script])?
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let bucket = Self {
            host,
            server,
            folder,
        };
        host.prints_soon(&bucket.script("mc mb owner/backups")?, "created")?;
        bucket.run(&format!(
            "mc version enable owner/backups
            echo '{}' | mc ilm import owner/backups
            echo '{}' >policy.json
            mc admin policy create owner cluster policy.json
            mc admin user add owner server server-secret
            mc admin policy attach owner cluster --user server",
            json_with("Rules")?,
            json_with("Statement")?
        ))?;
        Ok(bucket)
    }

    /// Gives a script `mc` with the aliases `owner` and `server`, and `rclone` with the remote `owner`.
    fn script(&self, commands: &str) -> Result<String> {
        Ok(format!(
            "cd {}; unset AWS_CA_BUNDLE; export HOME=$PWD PATH=$(dirname '{}'):$PATH
            export MC_HOST_owner=http://owner:owner-secret@127.0.0.1:9000 MC_HOST_server=http://server:server-secret@127.0.0.1:9000
            export RCLONE_CONFIG_OWNER_TYPE=s3 RCLONE_S3_PROVIDER=Minio RCLONE_S3_ENDPOINT=http://127.0.0.1:9000
            export RCLONE_S3_ACCESS_KEY_ID=owner RCLONE_S3_SECRET_ACCESS_KEY=owner-secret
            {commands}",
            self.folder.path().display(),
            tool("mc")?.display()
        ))
    }

    pub fn run(&self, commands: &str) -> Result<String> {
        self.host.ok(&self.script(commands)?)
    }

    pub fn location(&self, prefix: &str) -> String {
        format!("s3:http://{}:9000/backups/{prefix}", self.host.0.address())
    }

    /// Runs the guide's command that copies the files of a time to the prefix `again`.
    pub fn recover(&self, time: &str) -> Result<()> {
        let command = GUIDE
            .lines()
            .find(|line| line.contains("rclone copy"))
            .context("the guide has no rclone")?;
        self.run(&command.replace("2026-01-02T14:30:00Z", time))
            .map(drop)
    }
}

impl Drop for Bucket<'_> {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}
