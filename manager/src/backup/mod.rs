//! Backups: the whole state in one file, encrypted with a passphrase.
//!
//! ```text
//! state after a linearizable read ─► seal ─► open and restore into a scratch store ─► clusterctl writes the file
//! leader's schedule ─► when a backup is due ─► the same, into a folder; files that the schedule doesn't keep are deleted
//! file ─► open ─► one manager with a new id, the old cluster's id and CA ─► a new store ([`crate::recovery`])
//! ```
//!
//! Each file is verified before it is handed out: it is opened with its passphrase and restored into a store of its
//! own, whose content is compared with the original. `backup.proto` defines the layout; [`api::backup`] reads the part
//! that isn't encrypted.

pub(crate) mod key;
mod list;
mod make;
pub(crate) mod schedule;
pub(crate) mod seal;

pub use key::PASSPHRASE_MIN;
pub(crate) use key::schedule_for;
pub(crate) use list::show;
pub use make::{MakeError, Maker};
pub(crate) use schedule::check;
pub use seal::{OpenError, open};
