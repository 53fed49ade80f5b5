//! The way to reach back ends.

use crate::Backend;
use std::{io, pin::Pin};
use tokio::net::TcpStream;

/// A connection that is being opened.
pub type Connecting<'a> = Pin<Box<dyn Future<Output = io::Result<TcpStream>> + Send + 'a>>;

/// Opens connections to back ends, for example with sockets of another network namespace.
pub trait Connector: Send + Sync + 'static {
    /// Opens a connection. The proxy limits the time, and sets the socket's TCP options.
    fn connect<'a>(&'a self, backend: &'a Backend) -> Connecting<'a>;
}

/// Connects to a back end's address from the process's own network namespace.
#[derive(Debug, Clone, Copy)]
pub struct Tcp;

impl Connector for Tcp {
    fn connect<'a>(&'a self, backend: &'a Backend) -> Connecting<'a> {
        Box::pin(TcpStream::connect(backend.address))
    }
}
