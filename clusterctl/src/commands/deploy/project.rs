//! Project files of a deploy: decides what each relative bind is, and uploads the content for nodes that lack it.

use crate::client::Client;
use crate::output;
use anyhow::{Context, Result};
use api::model::{
    Mount, MountSource, PROJECT_BYTES_MAX, PROJECT_ROOT, ProjectKind, Service, StackSpec,
};
use api::proto::{Digests, ListServicesRequest};
use rpc::chunks;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Seek, Write};
use std::path::Path;
use tonic::Code;
use volume_data::archive;

/// Archives to upload, and remarks for the user.
#[derive(Default)]
pub struct Project {
    archives: BTreeMap<String, File>,
    /// One line for each path.
    pub notes: Vec<String>,
}

/// A relative path, and all mounts of it.
struct Bind<'a> {
    written: String,
    mounts: Vec<&'a mut Mount>,
}

/// Returns the relative binds of a stack by their full paths.
fn binds(stack: &mut StackSpec) -> BTreeMap<String, Bind<'_>> {
    let mut binds = BTreeMap::new();
    for mount in stack
        .services
        .values_mut()
        .flat_map(|service| &mut service.spec.template.container.mounts)
    {
        if let (Some(project), MountSource::Bind(path)) =
            (mount.options.project.take(), &mount.source)
            && !api::template::is_template(path)
        {
            binds
                .entry(path.clone())
                .or_insert(Bind {
                    written: project.written,
                    mounts: Vec::new(),
                })
                .mounts
                .push(mount);
        }
    }
    binds
}

/// Returns the mounts of a stack's deployed services.
async fn deployed_mounts(client: &Client, stack: String) -> Result<Vec<Mount>> {
    let request = ListServicesRequest {
        stack: Some(stack),
        ..ListServicesRequest::default()
    };
    let rows = match client.control().list_services(request).await {
        Err(status) if status.code() == Code::NotFound => return Ok(Vec::new()),
        reply => reply?.into_inner().services,
    };
    let mut mounts = Vec::new();
    for service in rows.into_iter().filter_map(|row| row.service) {
        mounts.extend(Service::try_from(service)?.spec.template.container.mounts);
    }
    Ok(mounts)
}

impl Project {
    /// Reads the relative binds of a stack, and records in its mounts what they are.
    pub async fn read(client: &Client, stack: &mut StackSpec) -> Result<Self> {
        let (mut project, name) = (Self::default(), stack.name.clone());
        let binds = binds(stack);
        if binds.is_empty() {
            return Ok(project);
        }
        match client.control().find_files(Digests::default()).await {
            Err(status)
                if matches!(
                    status.code(),
                    Code::FailedPrecondition | Code::Unimplemented
                ) =>
            {
                let paths = output::join(binds.values().map(|bind| &bind.written));
                project.notes.push(format!("Warning: until all managers are upgraded, nothing is copied to nodes that lack {paths}"));
                return Ok(project);
            }
            answer => drop(answer?),
        }
        project.decide(binds, &deployed_mounts(client, name).await?)?;
        Ok(project)
    }

    fn decide(&mut self, binds: BTreeMap<String, Bind<'_>>, deployed: &[Mount]) -> Result<()> {
        let is_folder = |path: &str| {
            fs::metadata(path).map_or(!path.ends_with(".sock"), |found| found.is_dir())
        };
        let written = binds.iter().filter(|(path, bind)| {
            is_folder(path) && bind.mounts.iter().any(|mount| !mount.read_only)
        });
        let written: Vec<String> = written.map(|(path, _)| path.clone()).collect();
        for (path, mut bind) in binds {
            // A reader must see what another mount writes, so it can't have a copy.
            let overlaps = |other: &String| {
                Path::new(&path).starts_with(other) || Path::new(other).starts_with(&path)
            };
            let may_be_data = is_folder(&path);
            // Data that no service writes any more is still on its node, and not on this machine.
            let was_data = deployed
                .iter()
                .find(|old| old.project_kind().is_data() && is_same(old, &bind.written));
            let is_data = may_be_data
                && (written.iter().any(overlaps)
                    || (was_data.is_some() && !Path::new(&path).exists()));
            let of_earlier_release = || {
                deployed.iter().find(|old| {
                    old.options.project.is_none() && old.source == MountSource::Bind(path.clone())
                })
            };
            if let Some(old) = was_data.or_else(of_earlier_release).filter(|_| is_data) {
                self.keep(&mut bind, old);
                continue;
            }
            let (kind, digest) = self.inspect(&path, &bind.written, is_data)?;
            for mount in bind
                .mounts
                .into_iter()
                .filter(|_| kind != ProjectKind::Unread)
            {
                mount.options.project = Some(api::model::ProjectPath {
                    written: bind.written.clone(),
                    kind,
                    digest: digest.clone(),
                });
            }
        }
        Ok(())
    }

    /// Keeps a data folder as it was deployed: new content restarts no task, and a deploy from another folder or machine
    /// finds the same data.
    fn keep(&mut self, bind: &mut Bind<'_>, old: &Mount) {
        for mount in &mut bind.mounts {
            mount.source = old.source.clone();
            mount.options.project.clone_from(&old.options.project);
        }
        if let MountSource::Bind(path) = &old.source {
            self.notes.push(format!("{} is data: it stays at {path} on its node, and changes here are not copied (those of :ro mounts are)", bind.written));
        }
    }

    /// Packs a path if that is possible, and returns its kind and digest.
    fn inspect(
        &mut self,
        path: &str,
        written: &str,
        is_data: bool,
    ) -> Result<(ProjectKind, Option<String>)> {
        match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !path.ends_with(".sock") => {
                let (prefix, kind) = if is_data {
                    ("", ProjectKind::Data)
                } else {
                    ("Warning: ", ProjectKind::Unread)
                };
                self.notes.push(format!("{prefix}{written} doesn't exist here; unless a node has {path}, it starts as an empty folder"));
                return Ok((kind, None));
            }
            Ok(found) if !found.is_dir() && !found.is_file() => {
                return Ok((ProjectKind::Unread, None));
            }
            Err(_) if path.ends_with(".sock") => return Ok((ProjectKind::Unread, None)),
            _ => {}
        }
        let mut file = tempfile::tempfile().context("can't create a temporary file")?;
        let mut limited = Limited(BufWriter::new(&file), PROJECT_BYTES_MAX);
        let packed = archive::pack(Path::new(path), PROJECT_ROOT, &mut limited)
            .and_then(|()| limited.flush());
        drop(limited);
        if let Err(error) = packed {
            self.notes.push(format!("Warning: {written} is not copied ({error}); its tasks run only on nodes that have {path}"));
            return Ok((
                if is_data {
                    ProjectKind::DataInPlace
                } else {
                    ProjectKind::InPlace
                },
                None,
            ));
        }
        let size = output::bytes(file.stream_position()?);
        file.rewind()?;
        let digest = archive::digest(BufReader::new(&file))?;
        file.rewind()?;
        self.archives.insert(digest.clone(), file);
        self.notes.push(match is_data {
            true => format!("{written} is data: unless a node has {path}, it is created once with the content here ({size})"),
            false => format!("{written} ({size}) is copied to the nodes that run its tasks and lack {path}"),
        });
        Ok((
            if is_data {
                ProjectKind::Data
            } else {
                ProjectKind::Copied
            },
            Some(digest),
        ))
    }

    /// Uploads the archives that the cluster doesn't have.
    pub async fn upload(&mut self, client: &Client) -> Result<()> {
        if self.archives.is_empty() {
            return Ok(());
        }
        let digests = self.archives.keys().cloned().collect();
        let known = client
            .control()
            .find_files(Digests { digests })
            .await?
            .into_inner()
            .digests;
        let mut progress = crate::progress::Progress::start();
        for (digest, mut file) in std::mem::take(&mut self.archives)
            .into_iter()
            .filter(|(digest, _)| !known.contains(digest))
        {
            progress.show_on_terminal(&format!(
                "uploading {} of project files",
                output::bytes(file.metadata()?.len())
            ));
            let body = chunks::produce(move |output| {
                output.buffered(|output| io::copy(&mut file, output).map(drop))
            });
            let uploaded = client
                .uploads()
                .put_files(chunks::request(chunks::header(&digest, ""), body))
                .await;
            uploaded.context("can't upload the project files, so nothing was deployed")?;
        }
        Ok(())
    }
}

fn is_same(mount: &Mount, written: &str) -> bool {
    mount
        .options
        .project
        .as_ref()
        .is_some_and(|project| project.written == written)
}

/// Writer that fails after a number of bytes.
struct Limited<W>(W, u64);

impl<W: Write> Write for Limited<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let too_large = || {
            io::Error::other(format!(
                "it has more than {}",
                output::bytes(PROJECT_BYTES_MAX)
            ))
        };
        self.1 = self
            .1
            .checked_sub(bytes.len() as u64)
            .ok_or_else(too_large)?;
        self.0.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
