//! Effect of each RPC, which decides the roles that may call it. An RPC that isn't named here is closed to viewers and
//! operators.

use super::{Access, Effect, access};

/// Returns the consequence of a call. An unknown call counts as a change.
#[must_use]
pub fn effect(path: &str) -> Effect {
    match path.strip_prefix("/clusterd.v1.Control/") {
        // The manager limits each of these replies to the caller's stacks.
        Some(
            "GetStatus" | "ListNodes" | "ListStacks" | "ListServices" | "ListTasks"
            | "ListNetworks" | "ListVolumes" | "ListRoutes" | "ListFindings" | "Events" | "Logs"
            | "GetHistory" | "ListReleases",
        ) => Effect::View,
        Some(
            "InspectCluster" | "GetCa" | "ListBlobs" | "ListBackups" | "ListRepositories"
            | "ListSnapshots" | "GetMove" | "GetRestore" | "RouteLogs",
        ) => Effect::Survey,
        Some("ScaleService" | "RestartService" | "RollbackService" | "RollbackStack") => {
            Effect::Maintain
        }
        _ => match (access(path), path.rsplit('/').next()) {
            (Some(Access::Read | Access::ReadOwn), _)
            | (Some(Access::Local), Some("GetInfo" | "ListImages" | "Diagnose")) => Effect::Read,
            (Some(Access::Inspect), _) => Effect::Reveal,
            _ => Effect::Change,
        },
    }
}
