//! Unpacks a build context, and reads its Dockerfile.

use crate::error::{Error, Result};
use crate::files::{self, Writer};
use dockerfile::{Ignore, clean_path};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// Maximum size of a Dockerfile or `.dockerignore`.
const FILE_BYTES_MAX: u64 = 4 << 20;
pub(super) const IGNORE_FILE: &str = ".dockerignore";

/// Unpacks a tar archive, which may be compressed. Other data becomes the Dockerfile of an empty context.
pub(crate) fn receive(body: &mut (dyn Read + Send), context: &Path) -> io::Result<()> {
    fs::create_dir(context)?;
    files::set_access(context, (0, 0), 0o755)?;
    let (is_tar, mut content) = files::detect_tar(images::decompress(body)?)?;
    if is_tar {
        let mut writer = Writer::new(context);
        writer.owner = Some((0, 0));
        files::unpack(&mut content, &mut writer, Path::new(""))
    } else {
        io::copy(
            &mut content.take(FILE_BYTES_MAX + 1),
            &mut File::create(context.join("Dockerfile"))?,
        )
        .map(drop)
    }
}

/// Reads the Dockerfile. Clients send it and `.dockerignore` even if they are excluded, so they are removed here.
pub(crate) fn take_dockerfile(context: &Path, name: &str) -> Result<String> {
    let text = match read(context, name)? {
        None if name == "Dockerfile" => read(context, "dockerfile")?,
        found => found,
    };
    let text = text
        .ok_or_else(|| format!("the build context has no {name}; name the Dockerfile with -f"))?;
    let ignore = Ignore::parse(&read(context, IGNORE_FILE)?.unwrap_or_default());
    let ignore = ignore.map_err(|problem| format!("{IGNORE_FILE}: {problem}"))?;
    for name in [&clean_path(name), IGNORE_FILE] {
        if ignore.excludes(name) || name.starts_with(".dockerfile.") {
            files::remove(context, Path::new(name)).map_err(Error::io("remove", name))?;
        }
    }
    Ok(dockerfile::decode(&text))
}

/// Moves a named context from the top of the build context into the folder `to`.
pub(crate) fn take_folder(context: &Path, name: &str, to: &Path) -> Result<()> {
    let path = context.join(name);
    // A link would lead to the node's files.
    if !path.symlink_metadata().is_ok_and(|meta| meta.is_dir()) {
        return Err(format!("the build context has no folder {name}").into());
    }
    fs::rename(path, to.join(name)).map_err(Error::io("move", name))
}

/// Reads a small file, if it exists.
pub(super) fn read(context: &Path, name: &str) -> Result<Option<Vec<u8>>> {
    let path = files::resolve(context, Path::new(name)).map_err(Error::io("read", name))?;
    match path.metadata().ok().filter(fs::Metadata::is_file) {
        Some(meta) if meta.len() > FILE_BYTES_MAX => {
            Err(format!("{name} is larger than {FILE_BYTES_MAX} bytes").into())
        }
        Some(_) => fs::read(path).map(Some).map_err(Error::io("read", name)),
        None => Ok(None),
    }
}
