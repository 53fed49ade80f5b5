//! The settings of TLS. Each handshake takes its certificate from the latest table.

use crate::{certificates::provisional, rules::host, shared::Shared};
use rustls::{
    ServerConfig,
    crypto::ring::Ticketer,
    server::{ClientHello, NoServerSessionStorage, ResolvesServerCert},
    sign::CertifiedKey,
};
use std::{fmt, sync::Arc};
use tokio_rustls::TlsAcceptor;

pub(super) const ALPN_HTTP2: &[u8] = b"h2";

pub(super) fn acceptor(shared: Arc<Shared>) -> Result<TlsAcceptor, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(support::tls::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Resolver(shared)));
    config.alpn_protocols = vec![ALPN_HTTP2.into(), "http/1.1".into(), "http/1.0".into()];
    // Sessions resume by tickets, which need no memory here. rustls rotates their key.
    config.ticketer = Ticketer::new()?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Ok(Arc::new(config).into())
}

struct Resolver(Arc<Shared>);

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let Some(name) = hello.server_name() else {
            return provisional();
        };
        let (name, table) = (host::normalise(name)?, self.0.active.load());
        match table.certificates.find(&name) {
            Some(loaded) => Some(loaded.key.clone()),
            None => table.router.has_host(&name).then(provisional)?,
        }
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").finish_non_exhaustive()
    }
}
