//! The application of the production guide, in `vagrant/examples/notes`.

use crate::paths;
use anyhow::Result;

pub const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../vagrant/examples/notes");
pub const COMPOSE_FILE: &str = include_str!("../../vagrant/examples/notes/compose.yml");

/// Returns a script that makes stand-ins for its public images, since a lab reaches no registry. Python's has the packages already.
pub fn load_images() -> Result<String> {
    Ok(format!(
        r"for archive in '{}' '{}'; do clusterctl image load -i $archive; done
        clusterctl tag postgres:15 postgres:17
        mkdir python
        printf 'FROM flask-redis:1\nENTRYPOINT []\nRUN ln -s python3 /usr/bin/python && ln -s /bin/true /usr/bin/pip\n' >python/Dockerfile
        clusterctl build -q -t python:3.13-slim python",
        paths::image("flask-redis")?.display(),
        paths::image("postgres")?.display()
    ))
}

/// Returns the text before (`-`) or after (`+`) a diff of a guide.
#[must_use]
pub fn side(diff: &str, sign: char) -> String {
    let lines = diff.split_inclusive('\n');
    lines
        .filter_map(|line| line.strip_prefix([' ', sign]))
        .collect()
}
