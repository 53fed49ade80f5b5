//! The files that a build reads from its client: the build context, and named contexts.
//!
//! A context arrives as one archive, or from a folder that the client offers. Of a folder, only the paths that
//! instructions name are fetched, into a copy that the next build of the project updates.
//!
//! | module | job |
//! | --- | --- |
//! | `folders` | chooses the paths to fetch, and the copy that takes them |
//! | `update` | makes a copy equal to the client's list |
//! | `manifest` | the record of a copy's content |
//! | `archive` | unpacks a context, and reads its Dockerfile |

mod archive;
mod folders;
mod manifest;
#[cfg(test)]
mod tests;
mod update;

pub(crate) use archive::{receive, take_dockerfile, take_folder};
pub(crate) use folders::{Folders, Tree, fetch_dockerfile};
