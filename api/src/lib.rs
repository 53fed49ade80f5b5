//! Types that all other crates of the project use. Without I/O.
//!
//! - [`model`]: the objects of a cluster, each with a spec and a status.
//! - [`state`]: the replicated state, which applies transactions to these objects.
//! - [`proto`]: the protobuf messages, in which nodes communicate and managers store the state.
//! - [`wire`]: conversions between the fields of the model and of protobuf messages.
//! - [`convert`]: conversions of whole messages, and the bytes of the log and of snapshots.
//! - [`yaml`]: YAML as a tree with positions, for Compose files and CDI specs.
//! - [`syntax`]: sizes, durations, ports, mounts and detach keys as users write them.
//! - [`template`]: placeholders in the settings of services.
//! - [`content_template`]: templates in secrets and configs.
//! - [`log_options`]: the options of logging drivers.
//! - [`log_filter`]: the patterns of `logs --grep`.
//! - [`findings`]: the rules of findings that both managers and clusterctl apply.
//! - [`plan_text`]: plans of deploys, rollbacks and restores as users read them.
//! - [`text`]: times, sizes and lists as messages show them.
//! - [`backup`]: the format of backup files.
//!
//! To add a field to a service, add it to `proto/clusterd/v1/objects.proto` and to its struct in [`model`]. Both conversions
//! and the sample values for tests are derived from these.

pub mod backup;

pub mod consent;
pub mod content_template;
pub mod convert;
pub mod findings;
pub mod log_filter;
pub mod log_options;
pub mod model;
pub mod plan_text;
pub mod proto;
pub mod requests;
#[cfg(feature = "sabotage")]
pub mod sabotage;
pub mod setting_text;
pub mod state;
pub mod status;
pub mod syntax;
pub mod template;
pub mod text;
pub mod wire;
pub mod yaml;

pub use grpc::Streaming;
pub use message::{advice, earlier, message, warning};

/// Returns true if a historic bug is active. Without the feature `sabotage`, it is the constant `false`.
#[macro_export]
macro_rules! is_sabotaged {
    ($bug:ident) => {
        cfg_select! {
            feature = "sabotage" => $crate::sabotage::has($crate::sabotage::Bug::$bug),
            _ => false,
        }
    };
}
