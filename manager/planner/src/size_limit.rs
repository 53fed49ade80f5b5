//! Maximum size of the cluster's state. Pure.

use crate::refusal::Refusal;
use api::message;
use api::model::ALL_DATA_MAX;
use api::state::{Op, State};

/// Refuses changes that would make the state too large to be sent to a new manager. Only secrets and configs can do
/// that.
pub fn check(state: &State, ops: &[Op]) -> Result<(), Refusal> {
    let new = ops.iter().filter_map(|op| match op {
        Op::CreatePayload(payload) => Some(payload.spec.data.as_bytes().len()),
        _ => None,
    });
    let new: usize = new.sum();
    if new == 0 {
        return Ok(());
    }
    let held: usize = state
        .payloads()
        .values()
        .map(|payload| payload.spec.data.as_bytes().len())
        .sum();
    if held + new <= ALL_DATA_MAX {
        return Ok(());
    }
    Err(Refusal::exhausted(message!(
        "the cluster's secrets and configs have {} MiB, and the limit is {} MiB:", held >> 20, ALL_DATA_MAX >> 20;
        "remove some ({command}, {command})" => config_ls(), secret_ls()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, payload, state_of};
    use api::model::PayloadData;

    #[test]
    fn the_total_size_of_payloads_is_limited() {
        const PIECE: usize = 256 << 10;
        // All payloads share one allocation.
        let data = PayloadData::from(vec![0; PIECE]);
        let make = |n: usize| {
            let mut payload = payload(n as u128 + 1, &format!("b{n}"));
            payload.spec.data = data.clone();
            Op::CreatePayload(Box::new(payload))
        };
        let fit = ALL_DATA_MAX / PIECE;
        let ops: Vec<Op> = (0..fit).map(make).collect();
        assert!(check(&State::new(), &ops).is_ok());
        let mut state = state_of(ops);
        let refused = check(&state, &[make(fit)]).unwrap_err();
        assert!(
            refused.text.contains("have 512 MiB") && refused.text.contains("clusterctl config ls"),
            "{}",
            refused.text
        );
        // Changes that don't add data are accepted.
        let gone = state.payloads().keys().next().copied().unwrap();
        let remove = vec![Op::RemovePayload(gone)];
        assert!(check(&state, &remove).is_ok());
        apply(&mut state, remove);
        assert!(check(&state, &[make(fit)]).is_ok());
    }
}
