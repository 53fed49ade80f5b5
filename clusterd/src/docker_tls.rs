//! The Docker Engine API on TCP, for clients with a certificate of the administrator's CA.

use crate::cli::DockerTls;
use anyhow::{Context, Result, ensure};
use docker_api::Parts;
use rpc::auth::Principal;
use rpc::places::Places;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::sync::CancellationToken;

const HANDSHAKE_BOUND: Duration = Duration::from_secs(10);

pub struct Listener {
    tcp: TcpListener,
    acceptor: TlsAcceptor,
}

impl Listener {
    /// Opens the port, if the options ask for one.
    ///
    /// # Errors
    /// If a file is unusable or the port is taken.
    pub async fn bind(options: &DockerTls) -> Result<Option<Self>> {
        let DockerTls {
            docker_listen_addr: Some(addr),
            tlscacert: Some(ca),
            tlscert: Some(cert),
            tlskey: Some(key),
        } = options
        else {
            return Ok(None);
        };
        let acceptor = Arc::new(config(ca, cert, key)?).into();
        let tcp = TcpListener::bind(addr)
            .await
            .with_context(|| format!("can't listen on --docker-listen-addr {addr}"))?;
        Ok(Some(Self { tcp, acceptor }))
    }

    /// Accepts connections until `stop` is cancelled.
    pub async fn serve(self, parts: Arc<Parts>, stop: CancellationToken) {
        let places = Arc::new(Places::default());
        while let Some(accepted) = stop.run_until_cancelled(self.tcp.accept()).await {
            let Ok((stream, peer)) = accepted else {
                // Most likely there are no free file descriptors, which passes.
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            };
            let (parts, acceptor) = (parts.clone(), self.acceptor.clone());
            let place = places.take(peer.ip()).await;
            support::task::spawn(async move {
                let verified = tokio::select! {
                    verified = handshake(&acceptor, stream) => verified,
                    () = place.lost() => return,
                };
                drop(place);
                match verified {
                    Ok((principal, stream)) => {
                        let principal = principal.through(rpc::auth::Via::DockerApi);
                        docker_api::serve(parts, principal, Box::new(stream)).await
                    }
                    Err(error) => {
                        tracing::debug!(%peer, %error, "refused a client of the Docker API")
                    }
                }
            });
        }
    }
}

async fn handshake(
    acceptor: &TlsAcceptor,
    stream: TcpStream,
) -> Result<(Principal, TlsStream<TcpStream>)> {
    rpc::tcp::set_low_latency(&stream);
    let stream = tokio::time::timeout(HANDSHAKE_BOUND, acceptor.accept(stream)).await??;
    let own = stream
        .get_ref()
        .1
        .peer_certificates()
        .and_then(<[_]>::first)
        .context("no certificate")?;
    // If the cluster uses the same CA, each worker would otherwise be root on this node.
    ensure!(
        rpc::identity::Identity::from_der(own).is_err(),
        "the certificate is a node's"
    );
    let principal = Principal::of_certificate(own).context("the certificate can't be read")?;
    Ok((principal, stream))
}

fn config(ca: &Path, cert: &Path, key: &Path) -> Result<ServerConfig> {
    let mut roots = RootCertStore::empty();
    for root in certificates(ca)? {
        roots
            .add(root)
            .with_context(|| format!("{} has an invalid certificate", ca.display()))?;
    }
    let provider = support::tls::provider();
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build()?;
    let private = PrivateKeyDer::from_pem_slice(read(key)?.as_bytes()).with_context(|| {
        format!(
            "{} has no unencrypted private key in PEM format",
            key.display()
        )
    })?;
    ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates(cert)?, private)
        .with_context(|| {
            format!(
                "can't use {} with the key {}",
                cert.display(),
                key.display()
            )
        })
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(read(path)?.as_bytes()).collect();
    found
        .ok()
        .filter(|found| !found.is_empty())
        .with_context(|| format!("{} has no certificate in PEM format", path.display()))
}

fn read(path: &Path) -> Result<String> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("can't read {}", path.display()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
