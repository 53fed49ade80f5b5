//! Packets between containers, nodes and neighbours, with and without the daemon.
