//! A node's container images: pulled or loaded, verified, unpacked and mounted.
//!
//! An image comes from an archive ([`Store::load`]) or a registry ([`Store::pull`]). Both are untrusted until their
//! digests match: sizes are limited, paths stay inside their folder, and a refused image leaves nothing behind. A
//! container's root file system is the image's layers below a writable one ([`mount_rootfs`]).
//!
//! The store's methods block, so call them on a blocking thread. Transfers are async. Needs root and Linux 5.6.
//!
//! Modules, each importing only from those below it:
//!
//! | module | job |
//! | --- | --- |
//! | `load`, `pull`, `rootfs` | images in, from archives and registries; containers' root file systems |
//! | `save`, `push` | images out, to archives and registries |
//! | `registry` | requests to registries: certificates, authentication, retries |
//! | `store` | the images of this node: index, layers, garbage collection |
//! | `pack`, `unpack` | a layer's tar from and to a folder for overlayfs |
//! | `recipe` | the bytes of a layer's tar that its folder lacks |
//! | `archive`, `documents` | untrusted tar archives and JSON documents |
//! | `root_dir` | access to folders that may hold hostile links |
//! | `reference`, `limits`, `progress` | shared types |
//! | `error`, `fault`, `digest` | errors, and the digests in them |

mod archive;
mod blocking;
mod chunk_reader;
mod digest;
mod documents;
mod error;
mod fault;
mod limits;
mod load;
mod pack;
mod progress;
mod pull;
mod push;
mod recipe;
mod reference;
mod registry;
mod root_dir;
mod rootfs;
mod save;
mod store;
mod unpack;

pub use archive::decompress;
pub use digest::{BadDigest, Digest, Hasher, ImageId};
pub use documents::{ImageConfig, ImageHealthCheck, Platform};
pub use error::{Error, Result};
pub use fault::Fault;
pub use limits::Limits;
pub use load::LoadOptions;
pub use progress::{Phase, Progress, ProgressFn, no_progress};
pub use pull::{Chunks, LayerSource, RemoteImage, RemoteName};
pub use push::Pushed;
pub use reference::Reference;
pub use registry::{Auth, Mirror, PullOptions, login, search};
pub use rootfs::{
    TargetKind, User, create_dir_in, create_mount_target, create_mtab, mount_rootfs,
    mount_volatile_rootfs, resolve_groups, resolve_user, unmount_rootfs,
};
pub use save::Archive;
pub use store::{
    CacheLimit, Exported, ExportedLayer, Hold, Image, ImageInfo, LayerRecord, Pruned, Removed,
    Store, TagOrigin,
};
pub use volume_data::tar_reader;
