//! Machines with several interfaces, NAT, small MTUs and closed ports.
