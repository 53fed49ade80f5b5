//! Code shared by `clusterctl secret` and `clusterctl config`.

use super::Errors;
use super::rows::convert_rows;
use crate::client::Client;
use crate::output::{self, FormatArg, JsonArg, short_id};
use crate::{names, time::ago};
use anyhow::{Context, Result, bail};
use api::convert;
use api::model::{Labels, Meta, PayloadData, PayloadId, PayloadKey, PayloadKind, PayloadSpec};
use api::proto::{
    self, CreatePayloadRequest, ListPayloadsRequest, RemovePayloadRequest, UpdatePayloadRequest,
};
use serde::Serialize;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub struct Create {
    /// Treat the content as a template, which is expanded for each task
    #[arg(long, value_name = "DRIVER", value_parser = ["golang"])]
    template_driver: Option<String>,
    /// Set a label
    #[arg(short, long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// Name to create
    #[arg(value_name = "NAME")]
    name: String,
    /// File with the content, or "-" to read from standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

#[derive(Debug, clap::Args)]
pub struct Update {
    /// Add or update a label
    #[arg(long, value_name = "KEY=VALUE")]
    label_add: Vec<String>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Name, id or id prefix
    #[arg(value_name = "NAME")]
    name: String,
}

#[derive(Debug, clap::Args)]
pub struct Ls {
    #[command(flatten)]
    pub format: FormatArg,
    /// Only display ids
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, clap::Args)]
pub struct Inspect {
    #[command(flatten)]
    json: JsonArg,
    #[command(flatten)]
    pub names: Names,
}

#[derive(Debug, clap::Args)]
pub struct Names {
    /// Names, ids or id prefixes
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
}

/// A secret or config as `--format json` prints it.
#[derive(Serialize)]
pub struct PayloadRow {
    pub id: PayloadId,
    #[serde(flatten)]
    pub key: PayloadKey,
    /// Version of a payload that belongs to a stack.
    pub version: Option<u32>,
    pub stack: Option<String>,
    pub labels: Labels,
    /// Size of the content in bytes.
    pub size: u32,
    pub services: Vec<String>,
    pub tasks: u32,
    pub meta: Meta,
    /// Content, only in `config inspect`. Bytes that are not UTF-8 appear as U+FFFD.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
}

impl TryFrom<proto::PayloadRow> for PayloadRow {
    type Error = anyhow::Error;
    fn try_from(row: proto::PayloadRow) -> Result<Self> {
        const INCOMPLETE: &str = "clusterd sent an incomplete secret or config";
        Ok(Self {
            id: convert::payload_id(&row.id)?,
            key: row.key.context(INCOMPLETE)?.try_into()?,
            version: Some(row.version).filter(|version| *version > 0),
            stack: row.stack,
            labels: row.labels,
            size: row.size,
            services: row.services,
            tasks: row.tasks,
            meta: row.meta.context(INCOMPLETE)?.try_into()?,
            data: None,
        })
    }
}

fn proto_kind(kind: PayloadKind) -> i32 {
    proto::PayloadKind::from(kind).into()
}

/// Fetches the payloads with these names or ids, or all if there are none.
///
/// # Errors
/// If the request fails.
pub async fn fetch(
    client: &Client,
    kind: PayloadKind,
    names: Vec<String>,
) -> Result<Vec<PayloadRow>> {
    let request = ListPayloadsRequest {
        kind: proto_kind(kind),
        names,
    };
    convert_rows(
        client
            .control()
            .list_blobs(request)
            .await?
            .into_inner()
            .payloads,
    )
}

/// Lists secrets or configs.
///
/// # Errors
/// If the request fails or stdout can't be written.
pub async fn ls(client: &Client, kind: PayloadKind, args: Ls) -> Result<()> {
    let rows = fetch(client, kind, vec![]).await?;
    if args.quiet {
        return rows.iter().try_for_each(|row| output::line(row.id));
    }
    let header = [
        "ID", "NAME", "VERSION", "STACK", "SIZE", "CREATED", "SERVICES",
    ];
    let now = jiff::Timestamp::now();
    output::list(args.format.format, &rows, &header, |row| {
        vec![
            short_id(row.id),
            row.key.name.clone(),
            row.version.map(|v| v.to_string()).unwrap_or_default(),
            row.stack.clone().unwrap_or_default(),
            output::bytes(row.size.into()),
            ago(row.meta.created_at.0, now),
            output::join(&row.services),
        ]
    })
}

/// Creates a secret or config and prints its id.
///
/// # Errors
/// If the file can't be read, is empty or too large, or the request fails.
pub async fn create(client: &Client, kind: PayloadKind, create: Create) -> Result<()> {
    let labels: Labels = create
        .label
        .iter()
        .map(|text| names::parse_label(text))
        .collect::<Result<_>>()?;
    let data = content(kind, &create.file)?;
    let spec = PayloadSpec {
        kind,
        name: create.name,
        stack: None,
        labels,
        data,
        is_template: create.template_driver.is_some(),
    };
    let request = CreatePayloadRequest {
        spec: Some((&spec).into()),
    };
    let made = client.control().create_blob(request).await?.into_inner();
    output::line(convert::payload_id(&made.id)?)
}

/// Reads the content from a file or, for `-`, from standard input, and checks its size.
fn content(kind: PayloadKind, file: &Path) -> Result<PayloadData> {
    let (shown, read) = if file == Path::new("-") {
        let read = read_up_to(io::stdin().lock(), kind.limit());
        ("standard input".to_owned(), read)
    } else {
        (file.display().to_string(), read_file(file, kind.limit()))
    };
    let data = PayloadData::from(read.with_context(|| format!("can't read {shown}"))?);
    match kind.size_problem(data.as_bytes().len()) {
        None => Ok(data),
        Some(_) if data.as_bytes().is_empty() => bail!("the {kind} from {shown} is empty"),
        Some(_) => bail!(
            "the {kind} from {shown} is larger than the limit of {} bytes",
            kind.limit()
        ),
    }
}

/// Reads a file, but at most one byte more than `limit`: enough to detect that the file is too large.
///
/// # Errors
/// If the file can't be opened or read.
pub fn read_file(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    read_up_to(std::fs::File::open(path)?, limit)
}

/// Reads a token or a key from a file or, for `-`, from standard input.
///
/// # Errors
/// If it can't be read, or is too long.
pub fn read_token(file: &Path) -> Result<proto::Confidential> {
    const BYTES_MAX: usize = 16 << 10;
    let read = match file == Path::new("-") {
        true if io::IsTerminal::is_terminal(&io::stdin()) => {
            Ok(crate::passphrase::prompt("Secret (not shown): ")?
                .as_bytes()
                .to_vec())
        }
        true => read_up_to(io::stdin().lock(), BYTES_MAX),
        false => read_file(file, BYTES_MAX),
    };
    let bytes = read.with_context(|| format!("can't read {}", file.display()))?;
    let text = String::from_utf8(bytes)
        .ok()
        .filter(|text| text.len() <= BYTES_MAX);
    let text =
        text.with_context(|| format!("{} is no text of up to {BYTES_MAX} bytes", file.display()))?;
    Ok(proto::Confidential {
        text: text.trim_start_matches('\u{feff}').trim().into(),
    })
}

fn read_up_to(source: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    // Allocated once: growing would leave copies of a secret in memory.
    let mut bytes = Vec::with_capacity(limit + 1);
    let most = u64::try_from(limit).unwrap_or(u64::MAX).saturating_add(1);
    source.take(most).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Updates the labels of a secret or config.
///
/// # Errors
/// If no change is given or the request fails.
pub async fn update(client: &Client, kind: PayloadKind, update: Update) -> Result<()> {
    let labels_set: Labels = update
        .label_add
        .iter()
        .map(|text| names::parse_label(text))
        .collect::<Result<_>>()?;
    if labels_set.is_empty() && update.label_rm.is_empty() {
        bail!("nothing to change: give --label-add or --label-rm");
    }
    let request = UpdatePayloadRequest {
        expected_data: None,
        kind: proto_kind(kind),
        name: update.name.clone(),
        labels_set,
        labels_removed: update.label_rm,
    };
    client.control().update_blob(request).await?;
    output::line(update.name)
}

/// Removes secrets or configs. Continues after a refusal.
///
/// # Errors
/// All refusals.
pub async fn rm(client: &Client, kind: PayloadKind, names: Vec<String>) -> Result<()> {
    let mut errors = Errors::default();
    for name in names {
        let request = RemovePayloadRequest {
            kind: proto_kind(kind),
            name: name.clone(),
        };
        let removed = client.control().remove_blob(request).await;
        errors.add(removed.map_err(Into::into).and_then(|_| output::line(name)));
    }
    errors.into_result()
}
