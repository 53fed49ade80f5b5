//! Invariant: a transaction is applied as a whole or not at all, with the same result on every manager.

use super::*;

proptest! {
    #[test]
    fn a_failed_transaction_changes_nothing(history in history()) {
        play(history, |before, after, outcome| {
            assert_eq!(after.revision(), before.revision() + 1);
            if outcome.is_err() {
                assert_eq!(contents(before), contents(after));
            }
        });
    }

    /// Applies the events to the previous state, as subscribers do.
    #[test]
    fn the_events_contain_every_change(history in history()) {
        play(history, |before, after, outcome| {
            let Ok(events) = outcome else { return };
            let mut copy = before.clone();
            for event in events {
                replay(&mut copy, event.clone());
            }
            assert_eq!(contents(&copy), contents(after));
        });
    }

    #[test]
    fn the_events_can_be_undone(history in history()) {
        play(history, |before, after, outcome| {
            let Ok(events) = outcome else { return };
            let mut copy = after.clone();
            for event in events.iter().rev() {
                copy.revert(event.clone());
            }
            assert_eq!(contents(before), contents(&copy));
        });
    }

    #[test]
    fn the_same_transactions_produce_the_same_state(history in history()) {
        let mut outcomes = Vec::new();
        let first = play(history.clone(), |_, _, outcome| outcomes.push(format!("{outcome:?}")));
        let mut again = outcomes.iter();
        let second = play(history, |_, _, outcome| {
            assert_eq!(Some(&format!("{outcome:?}")), again.next());
        });
        assert_eq!(contents(&first), contents(&second));
    }
}

fn replay(state: &mut State, event: Event) {
    match event {
        Event::Cluster(_, new) => state.cluster = new,
        Event::Node(id, _, new) => drop(state.set_node(id, new)),
        Event::Network(id, _, new) => drop(state.set_network(id, new)),
        Event::Service(id, _, new) => drop(state.set_service(id, new)),
        Event::Stack(name, _, new) => drop(state.set_stack(&name, new)),
        Event::Level(_, new) => state.level = new,
        Event::Volume(name, _, new) => drop(state.set_volume(&name, new)),
        Event::Repository(name, _, new) => drop(state.set_repository(&name, new)),
        Event::Record(key, _, new) => drop(state.set_record(key, new)),
        Event::Actor(_) | Event::Work(_) => {}
        Event::Payload(id, _, new) => drop(state.set_payload(id, new)),
        Event::Task(id, _, new) => drop(state.set_task(id, new)),
        Event::Template(key, _, new) => drop(state.set_template(key, new)),
    }
}

#[test]
fn an_error_undoes_the_operations_before_it() {
    let mut state = State::new();
    let ops = vec![
        Op::CreateNode(Box::new(node(1))),
        Op::CreateNetwork(Box::new(network(1, "a", 1, 1))),
        Op::CreateNode(Box::new(node(1))),
    ];
    let error = state
        .apply(
            5,
            Transaction {
                at: Timestamp(1),
                ops,
            },
        )
        .expect_err("the node already exists");
    assert_eq!(error.kind, ErrorKind::Taken);
    assert_eq!(state.revision(), 5);
    assert_eq!(contents(&state), contents(&State::new()));
}
