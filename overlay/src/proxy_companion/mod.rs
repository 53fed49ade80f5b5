//! The companion `clusterd-proxy`, which serves the routes.
//!
//! It lives in a network namespace of its own, with a link to each network of a routed service, and runs without root. The
//! daemon binds the ports in the host's namespace and passes them as entries, beside the routes and their keys.
//!
//! | module | job |
//! | --- | --- |
//! | `settings` | the entries |
//! | `service` | the work in the companion |
//! | `queries` | the daemon's questions, such as for counters |

mod queries;
mod service;
pub(crate) mod settings;

pub use queries::{ProxyClient, ProxyStatus};
pub use service::ProxyService;
pub use settings::{RouteKeys, Routes};

use std::{
    net::TcpListener,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Socket at which the node's proxy delivers the requests for the dashboard. Nothing else reaches it.
#[derive(Debug, Clone)]
pub struct DashboardSocket {
    /// URL of the dashboard's route.
    pub url: String,
    /// Non-blocking.
    pub listener: Arc<TcpListener>,
}

/// Returns the companion's run folder, the only folder that it sees.
pub(crate) fn folder(run_dir: &Path) -> PathBuf {
    run_dir.join("proxy")
}

/// Has the proxy retire while no daemon runs. Does nothing if there is none.
pub fn dismiss_proxy(run_dir: &Path) {
    crate::companion::dismiss::<ProxyService>(&folder(run_dir));
}
