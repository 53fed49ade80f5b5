//! COPY and ADD.

use super::source::{Pattern, Source};
use super::stage::{Stage, State};
use crate::error::{Error, Result};
use crate::files::{self, Owner, Selected, Writer};
use dockerfile::{Ignore, Scope, Transfer, clean_path};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// One source of an instruction.
enum Input {
    /// A path or pattern in the context, stage or image.
    Pattern(String),
    /// A download or heredoc.
    File(Selected),
}

pub(super) fn execute(stage: &Stage<'_, '_>, text: &str, transfer: &Transfer) -> Result<State> {
    let mut with_globals = stage.build.plan.globals.clone();
    with_globals
        .variables
        .extend(stage.state.settings.scope().variables);
    let from = with_globals.option(transfer.from.as_deref())?;
    copy_from(stage, text, transfer, &Source::open(stage, from)?)
}

pub(super) fn copy_from(
    stage: &Stage<'_, '_>,
    text: &str,
    transfer: &Transfer,
    source: &Source<'_, '_>,
) -> Result<State> {
    let scope = stage.state.settings.scope();
    let is_deep = transfer.parents;
    let ignore = Ignore::parse(scope.word(&transfer.excludes.join("\n"))?.as_bytes())?;
    let (chown, chmod) = (
        scope.option(transfer.chown.as_deref())?,
        scope.option(transfer.chmod.as_deref())?,
    );
    let written = scope.word(&transfer.destination)?;
    let destination = PathBuf::from(stage.state.settings.absolute(&written));
    let names_folder = matches!(written.rsplit('/').next(), Some("" | "." | ".."));

    let scratch = stage.build.workspace.scratch()?;
    let inputs = inputs(stage, transfer, &scope, scratch.path())?;
    let digests = inputs.iter().map(|input| match input {
        Input::Pattern(text) => source.digest(Pattern { text, is_deep }, &ignore),
        Input::File(file) => {
            Ok(files::digest(std::slice::from_ref(file), &ignore, &|_| None)?.hex())
        }
    });
    let key = (
        digests.collect::<Result<Vec<_>>>()?,
        &destination,
        names_folder,
        &chown,
        &chmod,
        match transfer.parents {
            true => parents(source, &inputs)?,
            false => Vec::new(),
        },
    );
    stage.add_layer(text, &key, &|root| {
        let mut writer = Writer::new(root);
        writer.owner = chown
            .as_deref()
            .map(|text| owner_or_root(stage, root, text))
            .transpose()?;
        writer.chmod = chmod.as_deref();
        writer.cancel = stage.build.cancel.clone();
        let mut target = Target {
            writer,
            transfer,
            ignore: &ignore,
            path: &destination,
            names_folder,
            files: 0,
        };
        inputs.iter().try_for_each(|input| match input {
            Input::File(file) => target.add(file, "", transfer.unpack.unwrap_or(false)),
            Input::Pattern(text) => {
                let unpack = transfer.unpack.unwrap_or(true);
                source
                    .select(Pattern { text, is_deep })?
                    .iter()
                    .try_for_each(|file| target.add(file, text, unpack))
            }
        })
    })
}

/// Describes what `--parents` copies besides the files: each pattern, with mode and owner of its matches' folders.
fn parents(source: &Source<'_, '_>, inputs: &[Input]) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for input in inputs {
        let Input::Pattern(text) = input else {
            continue;
        };
        found.push(text.clone());
        for file in source.select(Pattern {
            text,
            is_deep: true,
        })? {
            for folder in file.path.ancestors().take(file.name.iter().count()).skip(1) {
                let stat = folder.metadata().map_err(Error::io("read", &file.name))?;
                found.push(format!("{:o} {}:{}", stat.mode(), stat.uid(), stat.gid()));
            }
        }
    }
    Ok(found)
}

/// Expands the sources, and writes downloads and heredocs to `dir`.
fn inputs(
    stage: &Stage<'_, '_>,
    transfer: &Transfer,
    scope: &Scope,
    dir: &Path,
) -> Result<Vec<Input>> {
    let checksum = scope.option(transfer.checksum.as_deref())?;
    let mut inputs = Vec::new();
    for source in &transfer.sources {
        let source = scope.word(source)?;
        let is_url = source.starts_with("http://") || source.starts_with("https://");
        let is_git = source.starts_with("git@")
            || (source.contains("://") && (source.ends_with(".git") || source.contains(".git#")));
        inputs.push(match is_url {
            _ if is_git => {
                return Err(Error::Invalid(
                    "Git repositories can't be added; use RUN git clone".into(),
                ));
            }
            true if !transfer.is_add => {
                return Err(Error::Invalid("COPY can't download files; use ADD".into()));
            }
            false if checksum.is_some() => {
                return Err(Error::Invalid("--checksum applies only to URLs".into()));
            }
            false => Input::Pattern(source),
            true => {
                stage.step.note("Downloading");
                let path = dir.join(inputs.len().to_string());
                Input::File(files::download(
                    &source,
                    path,
                    checksum.as_deref(),
                    (stage.build.host, &stage.build.cancel),
                )?)
            }
        });
    }
    for heredoc in &transfer.heredocs {
        let content = if heredoc.expands {
            scope.heredoc(&heredoc.content)?
        } else {
            heredoc.content.clone()
        };
        let path = dir.join(inputs.len().to_string());
        std::fs::write(&path, content)
            .and_then(|()| files::set_access(&path, (0, 0), 0o644))
            .map_err(Error::io("write", &path))?;
        inputs.push(Input::File(Selected {
            name: clean_path(&heredoc.name).into(),
            path,
        }));
    }
    Ok(inputs)
}

/// Resolves `--chown`. As in BuildKit, root stands in for a user or a group that the image lacks.
fn owner_or_root(stage: &Stage<'_, '_>, root: &Path, text: &str) -> Result<Owner> {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    let (uid, own_gid) = known_or_root(stage, owner(root, user))?;
    if group.is_empty() {
        return Ok((uid, own_gid));
    }
    let (_, gid) = known_or_root(stage, owner(root, &format!(":{group}")))?;
    Ok((uid, gid))
}

fn known_or_root(stage: &Stage<'_, '_>, resolved: Result<Owner, images::Error>) -> Result<Owner> {
    if let Err(images::Error::NoSuchAccount { kind, name, .. }) = &resolved {
        stage.step.note(&format!(
            "The image has no {kind} {name}, so root takes its place"
        ));
        return Ok((0, 0));
    }
    Ok(resolved?)
}

/// Resolves `user[:group]`. A number without a group is also the group's number, and `root` needs no entry.
pub(super) fn owner(root: &Path, text: &str) -> Result<Owner, images::Error> {
    let number = |name: &str| {
        if name == "root" {
            Some(0)
        } else {
            name.parse().ok()
        }
    };
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    let (uid, own_gid) = match number(user) {
        Some(id) => (id, id),
        None if user.is_empty() => (0, 0),
        None => images::resolve_user(root, user).map(|user| (user.uid, user.gid))?,
    };
    let gid = match number(group) {
        Some(id) => id,
        None if group.is_empty() => own_gid,
        None => images::resolve_user(root, &format!("0:{group}"))?.gid,
    };
    Ok((uid, gid))
}

/// The destination of an instruction.
struct Target<'a> {
    writer: Writer<'a>,
    transfer: &'a Transfer,
    ignore: &'a Ignore,
    path: &'a Path,
    /// True if the destination is written as a folder, such as `app/` or `.`.
    names_folder: bool,
    /// Number of files that were written to the path itself.
    files: usize,
}

impl Target<'_> {
    fn add(&mut self, source: &Selected, pattern: &str, unpack: bool) -> Result<()> {
        let name = source.name.file_name().unwrap_or_default();
        if !source.path.is_dir() && self.ignore.excludes(&name.to_string_lossy()) {
            return Ok(());
        }
        if unpack
            && source.path.is_file()
            && files::unpack_file(&source.path, &mut self.writer, self.path)
                .map_err(Error::io("unpack", &source.name))?
        {
            return Ok(());
        }
        let to = if self.transfer.parents {
            // The folders before `/./` are left out.
            let start = clean_path(pattern.split_once("/./").unwrap_or_default().0);
            let kept = source.name.iter().skip(Path::new(&start).iter().count());
            let kept = PathBuf::from_iter(kept);
            // Behind a link, the folders of the name are others than those of the file.
            let depth = if source.path.ends_with(&kept) {
                kept.iter().count()
            } else {
                0
            };
            let to = self.path.join(kept);
            files::copy_dirs(&source.path, &mut self.writer, &to, depth)
                .map_err(Error::io("copy", &source.name))?;
            to
        } else if source.path.is_dir() {
            self.path.into()
        } else if self.names_folder || self.writer.is_dir(self.path) {
            self.path.join(name)
        } else {
            self.files += 1;
            self.path.into()
        };
        if self.files > 1 {
            return Err(format!(
                "several files can't be copied to one; write {}/ for a folder",
                self.path.display()
            )
            .into());
        }
        files::copy(&source.path, self.ignore, &mut self.writer, &to)
            .map_err(Error::io("copy", Path::new(".").join(&source.name)))
    }
}
