//! Allocates VXLAN network identifiers (VNIs).

use super::Refusal;
use api::state::State;

/// The lowest VNI that is allocated. Lower ones are left for VXLANs that users set up by hand.
const FIRST: u32 = 4096;
const LAST: u32 = api::model::PROBE_VNI - 1;

/// Returns the lowest VNI that no network holds.
pub(super) fn lowest_free(state: &State, name: &str) -> Result<u32, Refusal> {
    (FIRST..=LAST)
        .find(|vni| state.vni_holder(*vni).is_none())
        .ok_or_else(|| {
            Refusal(format!(
                "network {name}: all VNIs are taken; remove unused networks"
            ))
        })
}
