//! The link that carries a node's packets to other machines.

use nix::ifaddrs::getifaddrs;
use std::{
    net::{Ipv4Addr, UdpSocket},
    os::fd::AsRawFd,
};

/// MTU of a node whose address is the loopback's. Its containers reach the outside through another link.
pub(super) const LOOPBACK_NODE_MTU: u32 = 1500;

/// Returns the MTU in bytes of the link that has this address in the calling thread's namespace, or `None` if none has.
#[must_use]
pub fn uplink_mtu(addr: Ipv4Addr) -> Option<u32> {
    if addr.is_loopback() {
        return Some(LOOPBACK_NODE_MTU);
    }
    let link = getifaddrs().ok()?.find(|link| {
        let own = link.address.as_ref().and_then(|own| own.as_sockaddr_in());
        own.is_some_and(|own| own.ip() == addr)
    })?;
    // `/sys/class/net` may show another namespace.
    let socket = UdpSocket::bind((addr, 0)).ok()?;
    let mut request = libc::ifreq {
        ifr_name: [0; libc::IFNAMSIZ],
        ifr_ifru: libc::__c_anonymous_ifr_ifru { ifru_mtu: 0 },
    };
    for (to, byte) in request.ifr_name.iter_mut().zip(link.interface_name.bytes()) {
        *to = libc::c_char::from_ne_bytes([byte]);
    }
    // SAFETY: the request is a valid `ifreq` that outlives the call, and `ifru_mtu` is initialised.
    let mtu = unsafe {
        let result = libc::ioctl(socket.as_raw_fd(), libc::SIOCGIFMTU as _, &raw mut request);
        (result == 0).then_some(request.ifr_ifru.ifru_mtu)
    };
    u32::try_from(mtu?).ok()
}
