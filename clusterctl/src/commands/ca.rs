//! `clusterctl ca ...`

use crate::client::Client;
use crate::follow;
use crate::output::{self, Format, FormatArg};
use crate::screen;
use anyhow::{Context, Result, bail};
use api::convert;
use api::message;
use api::model::NodeState;
use api::proto::{self, CaStatus, GetCaRequest, RotateCaRequest};
use serde::Serialize;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Time without progress after which the command stops waiting.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Manage the cluster's certificate authority (CA)
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Display the CA and the progress of its rotation
    #[command(after_help = "\
Examples:
  clusterctl ca show
  clusterctl ca show --pem > cluster-ca.crt")]
    Show {
        /// Only display the root certificate, in PEM format
        #[arg(long, conflicts_with = "format")]
        pem: bool,
        #[command(flatten)]
        format: FormatArg,
    },
    /// Replace the CA without downtime
    #[command(after_help = "\
Every node gets a certificate of the new CA automatically. The rotation ends when all nodes have one: a node that is \
down delays the end until it is back or removed. Existing join tokens work until then, and not afterwards.

Examples:
  clusterctl ca rotate
  clusterctl ca rotate --ca-cert ca.crt --ca-key ca.key")]
    Rotate {
        #[command(flatten)]
        own: OwnCa,
        /// Exit immediately instead of waiting for the end of the rotation
        #[arg(short, long)]
        detach: bool,
    },
}

/// Options that name the files of the user's own CA.
#[derive(Debug, clap::Args)]
pub struct OwnCa {
    /// Certificate of your own CA, a PEM file, to use instead of a generated CA
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// Private key of your own CA, a PEM file (PKCS #8, not encrypted)
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
}

impl OwnCa {
    /// Returns the certificate and the key in PEM format, or two empty strings if no files are given.
    ///
    /// # Errors
    /// If a file can't be read.
    pub fn read(&self) -> Result<(String, String)> {
        let text = |path: &Option<PathBuf>| match path {
            Some(path) => std::fs::read_to_string(path)
                .with_context(|| format!("can't read {}", path.display())),
            None => Ok(String::new()),
        };
        Ok((text(&self.ca_cert)?, text(&self.ca_key)?))
    }
}

/// The CA as `ca show --format json` prints it.
#[derive(Serialize)]
struct CaInfo {
    digest: String,
    subject: String,
    not_before: i64,
    not_after: i64,
    cert_expiry_ms: u64,
    rotating: bool,
    old_digest: Option<String>,
    nodes: u32,
    nodes_left: Vec<WaitingNode>,
    cert_pem: String,
}

/// A node without a certificate of the new CA.
#[derive(Serialize)]
struct WaitingNode {
    id: String,
    hostname: String,
    ready: bool,
}

impl TryFrom<CaStatus> for CaInfo {
    type Error = anyhow::Error;

    fn try_from(status: CaStatus) -> Result<Self> {
        let rotating = !status.retiring_digest.is_empty();
        let nodes_left = status.laggards.into_iter().map(|left| {
            let state = convert::enumeration::<proto::NodeState>(left.state)?;
            Ok(WaitingNode {
                id: convert::node_id(&left.node_id)?.to_string(),
                hostname: left.hostname,
                ready: NodeState::try_from(state)? == NodeState::Ready,
            })
        });
        Ok(Self {
            nodes_left: match rotating {
                true => nodes_left.collect::<Result<_>>()?,
                false => Vec::new(),
            },
            digest: status.digest,
            subject: status.subject,
            not_before: status.not_before,
            not_after: status.not_after,
            cert_expiry_ms: status.cert_expiry_ms,
            rotating,
            old_digest: rotating.then_some(status.retiring_digest),
            nodes: status.nodes,
            cert_pem: status.cert_pem,
        })
    }
}

impl CaInfo {
    /// Describes how many nodes have a certificate of the new CA, and which have not.
    fn progress(&self) -> String {
        let left: Vec<String> = self
            .nodes_left
            .iter()
            .map(|node| {
                let name = if node.hostname.is_empty() {
                    &node.id
                } else {
                    &node.hostname
                };
                format!("{name}{}", if node.ready { "" } else { " (down)" })
            })
            .collect();
        let done = self.nodes as usize - left.len().min(self.nodes as usize);
        match left.as_slice() {
            [] => format!(
                "{done} of {} nodes have certificates of the new CA",
                self.nodes
            ),
            left => format!(
                "{done} of {} nodes have certificates of the new CA; waiting for {}",
                self.nodes,
                left.join(", ")
            ),
        }
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Show { pem, format } => show(client, pem, format.format).await,
        Command::Rotate { own, detach } => rotate(client, &own, detach).await,
    }
}

async fn fetch(client: &Client) -> Result<CaInfo> {
    client
        .control()
        .get_ca(GetCaRequest {})
        .await?
        .into_inner()
        .try_into()
}

fn utc_time(ms: i64) -> String {
    jiff::Timestamp::from_millisecond(ms).map_or_else(
        |_| ms.to_string(),
        |at| at.strftime("%F %T UTC").to_string(),
    )
}

async fn show(client: &Client, pem: bool, format: Format) -> Result<()> {
    let ca = fetch(client).await?;
    if pem {
        return output::line(ca.cert_pem.trim_end());
    }
    if matches!(format, Format::Json) {
        return output::json(&ca);
    }
    output::line(format!("Subject:       {}", ca.subject))?;
    output::line(format!("Digest:        {}", ca.digest))?;
    output::line(format!(
        "Valid:         {} to {}",
        utc_time(ca.not_before),
        utc_time(ca.not_after)
    ))?;
    output::line(format!(
        "Certificates:  {} h each",
        ca.cert_expiry_ms / 3_600_000
    ))?;
    if ca.rotating {
        output::line(format!("Rotation:      {}", ca.progress()))?;
    }
    Ok(())
}

async fn rotate(client: &Client, own: &OwnCa, detach: bool) -> Result<()> {
    let (ca_cert_pem, ca_key_pem) = own.read()?;
    let request = RotateCaRequest {
        ca_cert_pem,
        ca_key_pem,
    };
    let mut ca: CaInfo = client
        .control()
        .rotate_ca(request)
        .await?
        .into_inner()
        .try_into()?;
    if detach {
        return output::line(ca.digest);
    }
    let mut last_change = (usize::MAX, Instant::now());
    follow::until("the rotation", async |progress| {
        ca = fetch(client).await?;
        if !ca.rotating {
            return Ok(Some(()));
        }
        let is_down = ca.nodes_left.iter().any(|node| !node.ready);
        let hint = if is_down {
            "; Ctrl-C stops waiting, the rotation continues"
        } else {
            ""
        };
        progress.show(&format!("{}{hint}", ca.progress()));
        if ca.nodes_left.len() != last_change.0 {
            last_change = (ca.nodes_left.len(), Instant::now());
        }
        if last_change.1.elapsed() >= PROGRESS_TIMEOUT {
            bail!(message!(
                "the CA rotation is not finished: {}", ca.progress();
                "it continues when these nodes are back,";
                "or removed with {command}" => any_node_rm(false);
                "see {command} for its progress" => ca_show()
            ));
        }
        Ok(None)
    })
    .await?;
    screen::remark(
        "Every node has a certificate of the new CA. Earlier join tokens are invalid. Digest of the new CA:",
    );
    output::line(ca.digest)
}
