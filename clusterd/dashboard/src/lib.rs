//! The dashboard: pages and actions for a browser, as a client of the control API with the user's principal.
//!
//! ```text
//! server ─ guard ─ router ─┬─ login, hook, pipeline
//!                          ├─ pages ─ view
//!                          ├─ live ─ pages, logs        each through a `Session`, which signs the calls
//!                          └─ actions
//! ```
//!
//! Invariants:
//! - The crate decides no rights. It hides buttons by the role, and the manager refuses calls.
//! - All markup comes from `maud`, which escapes text and attributes. No text is passed as `PreEscaped`.
//! - All links are relative, and all pages are in one folder, so `clusterctl dashboard` can serve them below any path.

mod actions;
mod fields;
mod guard;
mod hook;
mod live;
mod login;
mod logs;
mod pages;
mod pipeline;
mod response;
mod router;
mod server;
mod session;
mod view;

pub use server::Dashboard;
