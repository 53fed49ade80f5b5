//! Published ports of a deployed service: chooses those that the file leaves open.

use crate::shared_names::ports::{purpose, taken};
use api::model::{CHOSEN_PORTS, IngressPort, Protocol, ServiceSpec};
use api::state::State;

/// Chooses the ports that `spec` leaves open. A service that is updated keeps its earlier ones, from `old`.
///
/// # Errors
/// If another service publishes one of the ports on all nodes, or none is free.
pub fn choose(
    state: &State,
    spec: &mut ServiceSpec,
    old: Option<&ServiceSpec>,
) -> Result<(), String> {
    let name = spec.name.clone();
    let mut taken_here: Vec<(Protocol, u16)> = spec
        .ingress_ports
        .iter()
        .map(|port| (port.protocol, port.published))
        .collect();
    for port in &mut spec.ingress_ports {
        let protocol = port.protocol;
        if port.published != 0 {
            if let Some(other) = ingress_holder(state, &name, protocol, port.published) {
                return Err(taken(&name, (protocol, port.published), &other).to_string());
            }
            continue;
        }
        let is_free = |published: &u16| {
            !taken_here.contains(&(protocol, *published))
                && holder(state, &name, protocol, *published).is_none()
                && purpose(state, (protocol, *published)).is_none()
        };
        let earlier = old.into_iter().flat_map(|old| &old.ingress_ports);
        let earlier = earlier.filter(|old| is_same_but_published(old, port));
        let mut choice = earlier.map(|old| old.published).chain(CHOSEN_PORTS);
        port.published = choice.find(is_free).ok_or_else(|| {
            format!(
                "service {name}: no port from 30000 to 32767 is free; choose the published port"
            )
        })?;
        taken_here.push((protocol, port.published));
    }
    Ok(())
}

fn is_same_but_published(a: &IngressPort, b: &IngressPort) -> bool {
    (a.protocol, a.target, a.addr) == (b.protocol, b.target, b.addr)
}

/// Returns the other service that publishes a port, on every node or on those that run its tasks.
fn holder(state: &State, name: &str, protocol: Protocol, published: u16) -> Option<String> {
    let on_its_nodes = || {
        let mut services = state.services().values();
        let has_port = |spec: &ServiceSpec| {
            let mut ports = spec.ports.iter();
            ports.any(|port| (port.protocol, port.published) == (protocol, published))
        };
        let other = services.find(|other| {
            other.spec.name != name && has_port(&other.spec) && state.removed_stack(other).is_none()
        });
        other.map(|other| other.spec.name.clone())
    };
    ingress_holder(state, name, protocol, published).or_else(on_its_nodes)
}

fn ingress_holder(state: &State, name: &str, protocol: Protocol, published: u16) -> Option<String> {
    let holder = state.ingress_port_holder(protocol, published)?;
    let holder = &state.services().get(&holder)?.spec.name;
    (holder != name).then(|| holder.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use api::state::Op;

    fn port(published: u16, target: u16) -> IngressPort {
        IngressPort {
            protocol: Protocol::Tcp,
            published,
            target,
            addr: None,
        }
    }

    #[test]
    fn a_port_left_open_gets_a_free_number_and_keeps_it() {
        let mut web = testing::service(1, "web");
        web.spec.ports.clear();
        web.spec.ingress_ports = vec![port(30_000, 80)];
        let state = testing::state_of(vec![Op::CreateService(Box::new(web))]);
        let mut api = testing::service(2, "api").spec;
        api.ports.clear();
        api.ingress_ports = vec![port(0, 80), port(0, 81)];
        let open = api.clone();
        choose(&state, &mut api, None).unwrap();
        assert_eq!(api.ingress_ports, [port(30_001, 80), port(30_002, 81)]);
        // Deployed again with its ports in another order.
        let mut again = open;
        again.ingress_ports.reverse();
        choose(&state, &mut again, Some(&api)).unwrap();
        assert_eq!(again.ingress_ports, [port(30_002, 81), port(30_001, 80)]);
    }

    #[test]
    fn a_port_of_another_service_is_refused_with_its_holder() {
        let mut web = testing::service(1, "web");
        web.spec.ingress_ports = vec![port(80, 80)];
        let state = testing::state_of(vec![Op::CreateService(Box::new(web.clone()))]);
        let mut api = testing::service(2, "api").spec;
        api.ingress_ports = vec![port(80, 8080)];
        let error = choose(&state, &mut api, None).unwrap_err();
        assert!(
            error.starts_with("service api: port 80/tcp is published by service web"),
            "{error}"
        );
        choose(&state, &mut web.spec.clone(), Some(&web.spec)).unwrap();
    }
}
