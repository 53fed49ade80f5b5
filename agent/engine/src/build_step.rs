//! Runs one command of an image's build in a container that is neither listed nor saved.

use crate::error::blocking;
use crate::files::MOUNT_POINTS;
use crate::handle::create_dir;
use crate::networks::EndpointRequest;
use crate::record::{Config, NetworkMode, Record};
use crate::{Engine, Error, Result, chroot, names};
use agent::shared::until_reserve;
use api::model::ContainerSpec;
use runtime::logs::Stream;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// A `RUN` instruction.
pub struct Step {
    /// Root file system, mounted by the caller.
    pub rootfs: PathBuf,
    pub spec: ContainerSpec,
    /// `host`, `none`, or the name of a network.
    pub network: String,
}

/// End of a step's command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepEnd {
    Exited(i32),
    /// The command has failed after the kernel had killed one of its processes.
    OutOfMemory(i32),
    /// The command was killed when only the reserve of the disk was left.
    DiskAlmostFull,
}

impl Engine {
    /// Runs a step as background work, and sends its output. Leaves no mount points in the root file system.
    pub async fn run_step(
        &self,
        step: Step,
        output: mpsc::Sender<(Stream, Vec<u8>)>,
        cancel: &CancellationToken,
    ) -> Result<StepEnd> {
        let Step {
            rootfs,
            spec,
            network,
        } = step;
        let mut config = Config {
            spec,
            ..Config::default()
        };
        let chosen_shares = config.spec.resources.cpu_shares;
        config.spec.make_background();
        if chosen_shares.is_some() {
            config.spec.resources.cpu_shares = chosen_shares;
        }
        config.spec.logging.driver = "none".to_owned();
        match network.as_str() {
            "host" => config.network = NetworkMode::Host,
            "none" => config.network = NetworkMode::None,
            _ => config.endpoints.push(EndpointRequest {
                network,
                ..EndpointRequest::default()
            }),
        }
        let id = names::random_id();
        let record = Record::new(id.clone(), format!("build-{id:.12}"), config);
        let (root, spec) = (rootfs.clone(), record.config.spec.clone());
        let missing = blocking(move || {
            chroot::run(&root, &[], || Ok(missing_mount_points(&spec)))
                .map_err(Error::io("read", &root))
        })
        .await?;
        let ended = self
            .run_to_end(&record, rootfs.clone(), output, cancel)
            .await;
        self.release(&id).await;
        let engine = self.clone();
        blocking(move || {
            engine.remove_dir(&engine.dir(&id));
            let remove = || {
                for path in missing.iter().rev() {
                    // A folder to which the command has added files stays.
                    let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
                }
                Ok(())
            };
            chroot::run(&rootfs, &[], remove).map_err(Error::io("clean", &rootfs))
        })
        .await?;
        ended
    }

    async fn run_to_end(
        &self,
        record: &Record,
        rootfs: PathBuf,
        output: mpsc::Sender<(Stream, Vec<u8>)>,
        cancel: &CancellationToken,
    ) -> Result<StepEnd> {
        let (launch, volumes) = (record.launch(&self.dir(&record.id)), self.volumes().clone());
        create_dir(&launch.dir)?;
        let (network, _) = self.join_network(record).await?;
        let disk = rootfs.clone();
        let configure = move || {
            Ok((
                launch.configure(&launch.files(rootfs, &volumes)?, &network)?,
                network.held,
            ))
        };
        let ((shim, config), held) = blocking(configure).await?;
        let (_, mut attachments) = self.runtime().run_attached(shim, config, held, 1).await?;
        let ended = cancel.run_until_cancelled(async {
            for attachment in &mut attachments {
                while let Some(piece) = attachment.output.next().await {
                    // The command runs on without a reader.
                    let _ = output.send(piece).await;
                }
            }
            let end = self.runtime().wait(&record.id).await?;
            if end.oom_killed && end.code != 0 {
                return Ok(StepEnd::OutOfMemory(end.code));
            }
            Ok(StepEnd::Exited(end.code))
        });
        tokio::select! {
            ended = ended => ended.unwrap_or_else(|| Err(Error::Failed("the build was cancelled".into()))),
            () = until_reserve(&disk) => Ok(StepEnd::DiskAlmostFull),
        }
    }
}

/// Returns the mount points that don't exist yet, each after its missing parents. Runs inside the root.
fn missing_mount_points(spec: &ContainerSpec) -> BTreeSet<PathBuf> {
    let targets = spec
        .mounts
        .iter()
        .map(|mount| mount.target.as_str())
        .chain(MOUNT_POINTS);
    let paths = targets.flat_map(|target| Path::new(target).ancestors());
    paths
        .filter(|path| path.symlink_metadata().is_err())
        .map(Path::to_owned)
        .collect()
}
