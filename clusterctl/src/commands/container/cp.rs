//! `clusterctl cp`

use super::find::{Container, NodeArg};
use crate::client::Client;
use crate::engine::has_status;
use anyhow::{Context, Result, bail, ensure};
use docker_types::ContainerOp;
use docker_types::container::{PATH_STAT_HEADER, PathStat};
use http::StatusCode;
use std::fs;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use tokio_util::io::SyncIoBridge;

/// Copy files between this machine and a container or task, on any node
#[derive(Debug, clap::Args)]
#[command(after_help = "\
If DESTINATION is a folder, the copy is put into it. A SOURCE that ends in `/.` stands for the folder's content. `-` is a tar \
archive on standard input or output.

Examples:
  clusterctl cp shop_redis.1:/data/dump.rdb .
  clusterctl cp site/. web:/usr/share/nginx/html
  clusterctl cp web:/etc - | tar -t")]
pub struct Args {
    #[command(flatten)]
    node: NodeArg,
    /// Follow a symbolic link that SOURCE names
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Give files that are copied into the container to its user
    #[arg(short, long)]
    archive: bool,
    /// PATH or CONTAINER:PATH
    pub source: String,
    /// CONTAINER:PATH or PATH
    pub destination: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let copied = match (in_container(&args.source), in_container(&args.destination)) {
        (Some((name, path)), None) => {
            download(&find_with_files(client, &args, name).await?, path, &args).await
        }
        (None, Some((name, path))) => {
            upload(&find_with_files(client, &args, name).await?, path, &args).await
        }
        _ => bail!(
            "exactly one path must be CONTAINER:PATH; write a local name with a colon as ./NAME"
        ),
    };
    copied.with_context(|| format!("can't copy {} to {}", args.source, args.destination))
}

/// Finds a container, and refuses a task that has ended: its node keeps only its log and its volumes.
async fn find_with_files(client: &Client, args: &Args, name: &str) -> Result<Container> {
    let container = args.node.find(client, name).await?;
    if container.service().is_some() {
        container.check_running()?;
    }
    Ok(container)
}

/// Splits `CONTAINER:PATH`. Returns `None` for a local path.
pub fn in_container(text: &str) -> Option<(&str, &str)> {
    text.split_once(':')
        .filter(|(name, path)| !name.contains('/') && !path.is_empty())
}

/// Returns the name of a path's copy inside a folder: `.` if only the content is copied.
fn copy_name(path: &str) -> &str {
    match path.trim_end_matches('/').rsplit('/').next() {
        None | Some("" | "..") => ".",
        Some(name) => name,
    }
}

async fn stat(container: &Container, path: &str) -> Result<Option<PathStat>> {
    let response = match container
        .request(ContainerOp::Stat)
        .query("path", path)
        .send()
        .await
    {
        Err(error) if has_status(&error, StatusCode::NOT_FOUND) => return Ok(None),
        response => response?,
    };
    let header = response
        .header(PATH_STAT_HEADER)
        .context("the node didn't describe the file")?;
    Ok(Some(serde_json::from_slice(
        &data_encoding::BASE64.decode(header.as_bytes())?,
    )?))
}

/// Returns a path in the container, or the target of its link, with the file there.
async fn resolve(
    container: &Container,
    path: &str,
    follows: bool,
) -> Result<(String, Option<PathStat>)> {
    match stat(container, path).await? {
        Some(link) if follows && !link.link_target.is_empty() => {
            let stat = stat(container, &link.link_target).await?;
            Ok((link.link_target, stat))
        }
        stat => Ok((path.to_owned(), stat)),
    }
}

async fn upload(container: &Container, path: &str, args: &Args) -> Result<()> {
    let put = |folder: &str| {
        container
            .request(ContainerOp::Upload)
            .query("path", folder)
            .query("copyUIDGID", args.archive)
            .query("noOverwriteDirNonDir", true)
    };
    if args.source == "-" {
        return put(path).tar(tokio::io::stdin()).send().await.map(drop);
    }
    let source = match args.follow_link {
        true => fs::canonicalize(&args.source)?,
        false => PathBuf::from(&args.source),
    };
    let is_dir = source.symlink_metadata()?.is_dir();
    let (path, stat) = resolve(container, path, true).await?;
    let (folder, name) = match stat {
        Some(stat) if stat.is_dir() => (path.as_str(), copy_name(&args.source)),
        Some(_) if is_dir => bail!("a folder can't replace a file"),
        None if !is_dir && path.ends_with('/') => bail!("the container has no such folder"),
        _ => path
            .trim_end_matches('/')
            .rsplit_once('/')
            .unwrap_or(("", &path)),
    };
    let name = PathBuf::from(name);
    let request = put(&format!("{folder}/")).tar_written(move |to| {
        let mut archive = tar::Builder::new(to);
        archive.follow_symlinks(false);
        archive.sparse(false);
        match is_dir {
            // Without an entry for the folder itself, which would change the destination's mode and owner.
            true if name == Path::new(".") => archive.append_dir_all("", source)?,
            true => archive.append_dir_all(name, source)?,
            false => archive.append_path_with_name(source, name)?,
        }
        archive.finish()
    });
    request.send().await.map(drop)
}

async fn download(container: &Container, source: &str, args: &Args) -> Result<()> {
    let get = async |path: &str| {
        anyhow::Ok(
            container
                .request(ContainerOp::Download)
                .query("path", path)
                .send()
                .await?
                .reader(),
        )
    };
    let (path, stat) = resolve(container, source, args.follow_link).await?;
    let is_dir = stat.context("the container has no such file")?.is_dir();
    if args.destination == "-" {
        ensure!(
            !io::stdout().is_terminal(),
            "an archive isn't written to a terminal; redirect the output"
        );
        tokio::io::copy_buf(&mut get(&path).await?, &mut tokio::io::stdout()).await?;
        return Ok(());
    }
    let mut target = PathBuf::from(&args.destination);
    if target.is_dir() {
        target.push(copy_name(source));
    } else if !is_dir && args.destination.ends_with('/') {
        bail!("this machine has no such folder");
    }
    let path = if is_dir { format!("{path}/.") } else { path };
    let archive = tar::Archive::new(SyncIoBridge::new(get(&path).await?));
    let unpack = if is_dir { unpack_folder } else { unpack_file };
    support::task::spawn_blocking(move || unpack(archive, &target)).await?
}

/// `tar` writes nothing outside the folder, whatever the names and links in the archive are.
fn unpack_folder(mut archive: tar::Archive<impl Read>, target: &Path) -> Result<()> {
    match target.symlink_metadata() {
        // A link may come from an earlier copy, and lead anywhere.
        Ok(found) => ensure!(found.is_dir(), "a folder can't replace a file or link"),
        Err(_) => fs::create_dir(target)?,
    }
    Ok(archive.unpack(target)?)
}

/// Replaces the target only with a complete file.
fn unpack_file(mut archive: tar::Archive<impl Read>, target: &Path) -> Result<()> {
    let mut entry = archive
        .entries()?
        .next()
        .context("the node sent an empty archive")??;
    let kind = entry.header().entry_type();
    ensure!(
        kind.is_file() || kind.is_gnu_sparse() || kind.is_symlink(),
        "the source is not a file, folder or link"
    );
    ensure!(
        !target.metadata().is_ok_and(|found| !found.is_file()),
        "{} is not a regular file",
        target.display()
    );
    let partial = target.with_file_name(format!(".clusterctl-{:x}", rand::random::<u64>()));
    let written = entry
        .unpack(&partial)
        .and_then(|_| fs::rename(&partial, target));
    // The file may not have been created.
    Ok(written.inspect_err(|_| drop(fs::remove_file(&partial)))?)
}
