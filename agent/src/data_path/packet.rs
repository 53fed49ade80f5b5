//! Format of probes. Pure.
//!
//! ```text
//! VXLAN header (8 bytes) | Ethernet header (14) | size (1) | advertise address of the sender (4) | padding
//! ```

use api::model::PROBE_VNI;
use std::net::Ipv4Addr;

/// Protocol number in the Ethernet header: the first that IEEE 802 leaves to local use.
pub const ETHER_TYPE: u16 = 0x88b5;
/// Length of the content after the Ethernet header, bytes.
pub const CONTENT_BYTES: usize = 5;
/// Size of the outer IP and UDP headers, bytes.
const OUTER_BYTES: usize = 28;
/// Length of a small probe without the outer headers, bytes: VXLAN's header and the shortest Ethernet frame.
const SMALL_BYTES: usize = 8 + 60;

/// Size of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Size {
    Small = 0,
    /// The size of the largest packet that containers cause.
    Full = 1,
}

/// A probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe {
    /// Advertise address of the sender.
    pub sender: Ipv4Addr,
    pub size: Size,
}

impl Probe {
    /// Returns the payload of the UDP packet. `mtu` is the size of a full-size IP packet, bytes.
    pub fn encode(self, mtu: Option<u32>) -> Vec<u8> {
        let len = match (self.size, mtu) {
            (Size::Full, Some(mtu)) => usize::from(u16::try_from(mtu).unwrap_or(u16::MAX)),
            _ => 0,
        };
        // The flag for a valid VNI (RFC 7348).
        let mut packet = vec![0x08, 0, 0, 0];
        packet.extend((PROBE_VNI << 8).to_be_bytes());
        packet.extend([0xff; 6]);
        packet.extend([0x02, 0, 0, 0, 0, 1]);
        packet.extend(ETHER_TYPE.to_be_bytes());
        packet.push(self.size as u8);
        packet.extend(self.sender.octets());
        packet.resize(len.saturating_sub(OUTER_BYTES).max(SMALL_BYTES), 0);
        packet
    }

    /// Reads the content after the Ethernet header.
    pub fn decode(content: &[u8]) -> Option<Self> {
        let [size, sender @ ..] = *content.first_chunk::<CONTENT_BYTES>()?;
        let size = [Size::Small, Size::Full].get(usize::from(size))?;
        Some(Self {
            sender: sender.into(),
            size: *size,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_size_probe_fills_the_mtu() {
        let sender = Ipv4Addr::new(192, 0, 2, 1);
        for (size, mtu, len) in [
            (Size::Small, 1_500, 68),
            (Size::Full, 1_500, 1_472),
            (Size::Full, 1, 68),
            (Size::Full, u32::MAX, 65_507),
        ] {
            let probe = Probe { sender, size };
            let packet = probe.encode(Some(mtu));
            assert_eq!(packet.len(), len);
            assert_eq!(Probe::decode(&packet[22..]), Some(probe));
        }
        assert_eq!(Probe::decode(&[1, 2, 3, 4]), None);
        assert_eq!(Probe::decode(&[2, 1, 2, 3, 4]), None);
    }
}
