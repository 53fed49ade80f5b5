//! Brings a restored base to a time, before any service gets it.
//!
//! PostgreSQL replays the log in single-user mode, in a container without a network. So it starts no background jobs, and ends
//! with a clean shutdown.

use super::server::FIND_PROGRAMS;
use crate::container::BindMount;
use crate::container::etc_files::EtcBase;
use crate::launch::{ContainerNetwork, Launch};
use crate::node_context::NodeContext;
use crate::project_files::blocking;
use crate::repositories::link::{Link, Reporter};
use crate::repositories::snapshots::describe;
use crate::task_dir::TaskDir;
use crate::volumes::instant::shown;
use api::message;
use api::model::{ContainerSpec, CopyId, data_title, nearest_times};
use api::text::format_timestamp;
use images::Image;
use repository::postgres::{DataFolder, leave_archives};
use repository::{FetchLog, FetchedLog, List, Restore, Snapshot};
use rpc::messages::refusal;
use runtime::oci::{LinuxNamespace, LinuxNamespaceType};
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

/// Beginning of the ids of these containers.
const PREFIX: &str = "replay-";
/// The service's own settings may need its files, its libraries and all of the node's memory. The node syncs the files.
const REPLAY: &str = r#"
echo "select 'replayed=' || (pg_last_wal_replay_lsn() - '0/0')" | postgres --single -D /replay -c config_file=/dev/null \
    -c restore_command=false -c recovery_target_timeline=current -c hot_standby=off -c fsync=off \
    -c session_preload_libraries= -c shared_buffers=256MB -c huge_pages=off -c wal_recycle=off \
    -c wal_level=logical -c track_commit_timestamp=on -c max_prepared_transactions=1000 -c max_replication_slots=100 \
    -c search_path=pg_catalog -c log_min_messages=fatal -c log_line_prefix= template1"#;

/// A volume whose snapshot is on the disk.
pub(in crate::repositories) struct Replay<'a> {
    pub node: &'a Arc<NodeContext>,
    pub link: &'a Link,
    /// Name of the volume in the snapshot.
    pub source: &'a str,
    pub snapshot: &'a Snapshot,
    pub restored: Restore,
    /// Images to try after those of the snapshot.
    pub images: &'a [String],
}

fn refused(error: impl ToString) -> Status {
    Status::failed_precondition(error.to_string())
}

impl Replay<'_> {
    /// Replays the log up to a time. Without one, only removes our slot, which nothing would advance.
    pub async fn run(self, until: Option<i64>, reporter: &Reporter) -> Result<(), Status> {
        rpc::blocking(|| leave_archives(&self.restored.target)).map_err(refused)?;
        let Some(until) = until else { return Ok(()) };
        let base = self
            .snapshot
            .base(&self.restored.path)
            .ok_or_else(|| refused("no archived log follows the snapshot"))?;
        let folder = DataFolder::open(&self.restored.target, &base.folder).map_err(refused)?;
        let exact = match self
            .link
            .run(
                FetchLog {
                    restored: self.restored.clone(),
                    until,
                },
                reporter,
            )
            .await?
        {
            FetchedLog::Exact(positions) => positions,
            FetchedLog::Ends { position, at } => {
                return Err(self.gap(&base.archive, (position, at), until).await);
            }
        };
        rpc::blocking(|| folder.request_recovery()).map_err(refused)?;
        reporter.show("replaying the database's log");
        let path = self.restored.target.join(&base.folder);
        let reached = self
            .with_any_image([&base.images, self.images].concat(), &path)
            .await?;
        if !exact.contains(&reached) || !folder.control().map_err(refused)?.is_shut_down {
            let (title, time) = (data_title(self.source), format_timestamp(until));
            return Err(refusal(
                Code::FailedPrecondition,
                message!(
                    "PostgreSQL has ended the replay of {title} at another commit than the last one before {time}";
                    "choose another time, or an earlier --snapshot from {command}" => volume_snapshots(Some(self.source))
                ),
            ));
        }
        blocking(move || folder.end_recovery().map_err(refused)).await
    }

    /// Returns the refusal for an archive whose log can't be read after a position and time.
    async fn gap(&self, archive: &str, (end, end_at): (u64, i64), wanted: i64) -> Status {
        let path = &self.restored.path;
        let own = List {
            cluster: Some(self.snapshot.cluster.clone()),
            group: None,
            path: Some(path.clone()),
        };
        let mut all = match self.link.ask(own).await {
            Ok(all) => all,
            Err(status) => return status,
        };
        // A later base reads the log from its last checkpoint on, which may precede the damage too.
        let position = |snapshot: &Snapshot| snapshot.base(path).map(|base| base.position);
        for snapshot in all
            .iter_mut()
            .filter(|snapshot| position(snapshot) <= Some(end))
        {
            if let Some(log) = snapshot
                .logs
                .get_mut(path)
                .filter(|log| log.archive == archive)
            {
                log.until = log.until.min(end_at);
            }
        }
        let nearest = nearest_times(
            &Vec::from_iter(all.iter().map(describe)),
            self.source,
            wanted,
        );
        let (title, wanted) = (data_title(self.source), format_timestamp(wanted));
        refusal(
            Code::FailedPrecondition,
            message!("the archived log of {title} is missing or damaged before {wanted}"; "{nearest}"),
        )
    }

    /// Returns the position at which the replay has ended. An image of another major version changes nothing.
    async fn with_any_image(&self, names: Vec<String>, folder: &Path) -> Result<u64, Status> {
        let (fetcher, progress) = (&self.node.images, images::no_progress());
        let (mut tried, mut failure, mut missing) = (Vec::new(), None, String::new());
        // No registry is asked while the cluster has an image to try.
        for (index, name) in names.iter().chain(&names).enumerate() {
            let may_pull = index >= names.len();
            let found = match may_pull && !name.starts_with("sha256:") {
                true => Box::pin(fetcher.get(name, &Default::default(), &progress))
                    .await
                    .map(Some),
                false => Box::pin(fetcher.in_cluster(name, &progress)).await,
            };
            match found {
                Ok(Some(image)) if !tried.contains(&image.id) => {
                    tried.push(image.id);
                    match in_container(self.node.clone(), image, folder.into()).await {
                        Ok(position) => return Ok(position),
                        Err(status) => failure = failure.or(Some(status)),
                    }
                }
                Ok(_) => {}
                Err(error) => missing = format!(": {error}"),
            }
        }
        Err(failure.unwrap_or_else(|| refused(format!("the replay of the log needs the database's image, so load or pull that first{missing}"))))
    }
}

/// Runs the replay in a task of its own, which removes the container also after a cancellation.
async fn in_container(
    node: Arc<NodeContext>,
    image: Image,
    folder: PathBuf,
) -> Result<u64, Status> {
    let cancel = CancellationToken::new();
    let _cancels_the_task = cancel.clone().drop_guard();
    let task = tokio::spawn(async move {
        let dir = TaskDir::new(
            &node.containers_dir,
            format_args!("{PREFIX}{}", CopyId::random()),
        );
        let run = async {
            let (spec, config) =
                rpc::blocking(|| configure(&node, &dir, &image, folder)).map_err(refused)?;
            node.runtime
                .run(spec, config, Vec::new())
                .await
                .map_err(refused)?;
            let ended = cancel
                .run_until_cancelled(node.runtime.wait(dir.name()))
                .await;
            let code = ended
                .ok_or_else(|| Status::cancelled(""))?
                .map_err(refused)?
                .code;
            let mut output = Vec::new();
            let read = runtime::logs::read_after(&dir.log(), None, |line| {
                output.extend(line.bytes.into_iter().chain(*b"\n"));
                true
            });
            let text = read
                .map(|()| String::from_utf8_lossy(&output))
                .map_err(refused)?;
            let position = text
                .split('"')
                .find_map(|word| word.strip_prefix("replayed=")?.parse().ok());
            position.ok_or_else(|| {
                refused(format!(
                    "PostgreSQL can't replay the log (exit code {code}){}",
                    shown(&output)
                ))
            })
        };
        let result = run.await;
        remove(&node, &dir).await;
        result
    });
    task.await.map_err(refused)?
}

fn configure(
    node: &NodeContext,
    dir: &TaskDir,
    image: &Image,
    folder: PathBuf,
) -> Result<(runtime::ContainerSpec, runtime::oci::Spec), Box<dyn std::error::Error + Send + Sync>>
{
    let (owner, passwd) = (fs::metadata(&folder)?, dir.path().join("passwd"));
    let user = format!("{}:{}", owner.uid(), owner.gid());
    fs::create_dir_all(dir.log_dir())?;
    fs::write(dir.image_id(), image.id.to_string())?;
    // The service may have a user that its image lacks.
    fs::write(&passwd, format!("postgres:x:{user}::/:/bin/sh\n"))?;
    fs::set_permissions(&passwd, fs::Permissions::from_mode(0o644))?;
    let mut launch = Launch {
        id: dir.name().into(),
        name: dir.name().into(),
        spec: ContainerSpec {
            entrypoint: Some(vec!["/bin/sh".into(), "-c".into()]),
            command: Some(vec![format!("{FIND_PROGRAMS}{REPLAY}")]),
            user: Some(user),
            working_dir: Some("/".into()),
            cap_drop: vec!["ALL".into()],
            oom_score_adj: Some(1_000),
            ..ContainerSpec::default()
        },
        image: image.config.clone(),
        hostname: "replay".into(),
        dir: dir.clone(),
        slot: None,
    };
    launch.image.volumes.clear();
    let mut files = launch.files(
        images::mount_volatile_rootfs(image, &dir.image_mount())?,
        &node.volumes,
    )?;
    for (source, target, read_only) in [(folder, "/replay", false), (passwd, "/etc/passwd", true)] {
        files.mounts.push(BindMount {
            source,
            target: target.into(),
            read_only,
            options: &["nosuid", "nodev"],
        });
    }
    let (spec, mut config) = launch.configure(
        &files,
        &ContainerNetwork {
            etc: EtcBase::Isolated,
            ..ContainerNetwork::of_node()
        },
    )?;
    let mut network = LinuxNamespace::default();
    network.set_typ(LinuxNamespaceType::Network);
    let namespaces = config
        .linux_mut()
        .as_mut()
        .and_then(|linux| linux.namespaces_mut().as_mut());
    namespaces
        .ok_or("the container has no namespaces")?
        .push(network);
    Ok((spec, config))
}

async fn remove(node: &NodeContext, dir: &TaskDir) {
    let removed = node
        .runtime
        .delete(dir.name())
        .await
        .map_err(refused)
        .and_then(|()| {
            rpc::blocking(|| images::unmount_rootfs(&dir.image_mount())).map_err(refused)?;
            fs::remove_dir_all(dir.path()).map_err(refused)
        });
    if let Err(status) = removed {
        tracing::warn!(
            reason = status.message(),
            "can't remove the container of a replay"
        );
    }
}

/// Removes the containers that an earlier daemon has left. Call it before the first replay.
pub(in crate::repositories) fn collect(node: &Arc<NodeContext>) {
    for entry in fs::read_dir(&node.containers_dir)
        .into_iter()
        .flatten()
        .flatten()
    {
        if let Some(name) = entry
            .file_name()
            .to_str()
            .filter(|name| name.starts_with(PREFIX))
        {
            let (node, dir) = (node.clone(), TaskDir::new(&node.containers_dir, name));
            tokio::spawn(async move { remove(&node, &dir).await });
        }
    }
}
