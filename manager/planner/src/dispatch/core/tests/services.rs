//! Names and virtual addresses that nodes receive.

use super::*;

#[test]
fn the_names_and_addresses_of_a_removed_stack_work_until_its_last_task_has_ended() {
    let mut world = World::new();
    let mut service = testing::service(1, "shop_db");
    service.spec.stack = Some("shop".into());
    service.spec.template.networks = attachments(1, true);
    service
        .vips
        .insert(NetworkId(1), Ipv4Addr::new(10, 1, 0, 200));
    let ops = vec![
        Op::PutStack(shop()),
        Op::CreateNetwork(Box::new(testing::network(1, "shop_net", Some("shop")))),
        Op::CreateService(Box::new(service)),
    ];
    testing::apply(&mut world.state, ops);
    running_on(&mut world.state, 1, 1, 1, 1, &[(1, 5)]);
    running_on(&mut world.state, 2, 1, 2, 2, &[(1, 6)]);
    world.step(Step::Open(1));
    let before = world.known[&NodeId(1)].clone().normal();
    let (ops, _) = crate::stacks::removal(&world.state, "shop").unwrap();
    for op in ops {
        world.attempt(op);
    }
    world.attempt(Op::SetTaskDesired {
        id: TaskId(2),
        desired: TaskState::Remove,
    });
    world.deliver();
    let known = world.known[&NodeId(1)].clone().normal();
    assert_eq!(known.services, before.services);
    assert_eq!(known.endpoints, before.endpoints);
    // Deployed again, the stack gets other tasks.
    world.attempt(Op::PutStack(shop()));
    world.deliver();
    let known = world.known[&NodeId(1)].clone().normal();
    assert_eq!(known.endpoints.values().filter(|e| e.ready).count(), 1);
}

#[test]
fn a_service_without_a_virtual_address_is_sent_with_its_names_only() {
    let mut world = small();
    let services = |world: &World| world.known[&NodeId(1)].clone().normal().services;
    let sent: Vec<_> = services(&world).into_values().collect();
    assert_eq!(sent.len(), 1);
    assert_eq!(
        (sent[0].vip, sent[0].names.as_slice()),
        (None, &["shop_web".to_owned(), "db".into()][..])
    );
    world.deliver();
}
