//! Addresses in the requests to create and to join a cluster.

use super::values::invalid;
use crate::protocol::Result;
use docker_types::swarm::NodeOptions;

/// Control port that Docker's clients send unless the user gives another.
const DEFAULT_PORT: u16 = 2377;

/// Addresses as clusterd takes them. Empty ones leave the choice to it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Addresses {
    pub advertise: String,
    /// `IP:PORT`
    pub listen: String,
}

pub(super) fn read(options: &NodeOptions) -> Result<Addresses> {
    let (listen, port) = split("ListenAddr", &options.listen_addr)?;
    let (mut advertise, advertised_port) = split("AdvertiseAddr", &options.advertise_addr)?;
    let (data_path, _) = split("DataPathAddr", &options.data_path_addr)?;
    let port = port.unwrap_or(DEFAULT_PORT);
    if let Some(other) = advertised_port.filter(|other| *other != port) {
        let problem = format!(
            "a node advertises the port that it listens on; add --listen-addr 0.0.0.0:{other}"
        );
        return Err(invalid("AdvertiseAddr", problem));
    }
    let is_any = ["", "0.0.0.0", "[::]"].contains(&listen.as_str());
    if advertise.is_empty() && !is_any {
        advertise.clone_from(&listen);
    }
    if !data_path.is_empty() && data_path != advertise {
        let problem = "overlay networks use the advertised address; leave it out";
        return Err(invalid("DataPathAddr", problem));
    }
    let listen = match (is_any, port) {
        (true, DEFAULT_PORT) => String::new(),
        (true, port) => format!("0.0.0.0:{port}"),
        (false, port) => format!("{listen}:{port}"),
    };
    Ok(Addresses { advertise, listen })
}

/// Returns the address and the port of `HOST` or `HOST:PORT`. The host may be an interface.
fn split(field: &str, text: &str) -> Result<(String, Option<u16>)> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (host, Some(port.parse())),
        None => (text, None),
    };
    let port = port.transpose().map_err(|_| {
        invalid(field, format!("{text:?} is not valid; give an IPv4 address or an interface, with or without a port"))
    })?;
    Ok((
        interface_address(host).unwrap_or_else(|| host.to_owned()),
        port,
    ))
}

fn interface_address(name: &str) -> Option<String> {
    let all = nix::ifaddrs::getifaddrs().ok()?;
    all.filter(|interface| interface.interface_name == name)
        .find_map(|interface| Some(interface.address?.as_sockaddr_in()?.ip().to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_that_the_user_gave_replaces_the_daemons() {
        for (listen, advertise, expected) in [
            ("0.0.0.0:2377", "", Some(("", ""))),
            ("", "10.0.0.1:2377", Some(("", "10.0.0.1"))),
            ("0.0.0.0:99", "127.0.0.1", Some(("0.0.0.0:99", "127.0.0.1"))),
            ("10.0.0.1", "", Some(("10.0.0.1:2377", "10.0.0.1"))),
            ("0.0.0.0:2377", "10.0.0.1:99", None),
            ("0.0.0.0:x", "", None),
        ] {
            let options = NodeOptions {
                listen_addr: listen.into(),
                advertise_addr: advertise.into(),
                ..NodeOptions::default()
            };
            let read = read(&options).ok();
            let read = read.as_ref().map(|read| (&*read.listen, &*read.advertise));
            assert_eq!(read, expected, "{listen} {advertise}");
        }
    }
}
