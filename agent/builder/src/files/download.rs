//! Downloads the URLs of ADD.

use super::root::Selected;
use super::writer::set_access;
use crate::error::{Error, Result};
use crate::host::Host;
use reqwest::Url;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Longest wait for a connection, or for the next bytes.
const STALL_LIMIT: Duration = Duration::from_secs(60);

const REDIRECTS_MAX: usize = 10;

/// Saves a URL at `path`, and verifies a checksum such as `sha256:HEX`.
pub(crate) fn download(
    url: &str,
    path: PathBuf,
    checksum: Option<&str>,
    (host, cancel): (&dyn Host, &CancellationToken),
) -> Result<Selected> {
    let parsed = Url::parse(url).map_err(|error| format!("the URL is invalid: {error}"))?;
    // Credentials and the query stay out of errors.
    let failed = |reason| Error::Download {
        url: parsed.origin().ascii_serialization() + parsed.path(),
        reason,
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| failed(error.to_string()))?;
    let saved = runtime
        .block_on(cancel.run_until_cancelled(save(host, parsed.clone(), &path)))
        .ok_or(Error::Cancelled)?;
    let actual = saved.map_err(|error| {
        let cause = std::iter::successors(Some(&*error), |error| (*error).source()).last();
        failed(cause.unwrap_or(&*error).to_string())
    })?;
    if let Some(expected) = checksum.filter(|expected| !expected.eq_ignore_ascii_case(&actual)) {
        return Err(failed(format!("its checksum is {actual}, not {expected}")));
    }
    let name = Path::new(parsed.path())
        .file_name()
        .unwrap_or("download".as_ref());
    Ok(Selected {
        name: name.into(),
        path,
    })
}

/// Follows redirects. Connects only to the addresses that `host` has checked.
async fn get(
    host: &dyn Host,
    mut url: Url,
) -> Result<reqwest::Response, Box<dyn std::error::Error>> {
    support::tls::install_provider();
    for _ in 0..=REDIRECTS_MAX {
        let name = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        // A proxy may know a name that the node doesn't.
        let found = tokio::net::lookup_host((name, 0)).await;
        let addresses = found.map(Vec::from_iter).unwrap_or_default();
        addresses
            .iter()
            .try_for_each(|it| host.check_address(it.ip()))?;
        let client = reqwest::Client::builder()
            .user_agent("clusterd")
            .connect_timeout(STALL_LIMIT)
            .read_timeout(STALL_LIMIT)
            .redirect(reqwest::redirect::Policy::none())
            .resolve_to_addrs(name, &addresses);
        let response = client
            .build()?
            .get(url.clone())
            .send()
            .await
            .map_err(|error| match addresses.is_empty() && error.is_connect() {
                true => format!("the name {name} has no address").into(),
                false => Box::<dyn std::error::Error>::from(error),
            })?;
        match response
            .headers()
            .get(reqwest::header::LOCATION)
            .filter(|_| response.status().is_redirection())
        {
            Some(location) => url = url.join(&String::from_utf8_lossy(location.as_bytes()))?,
            None => return Ok(response),
        }
    }
    Err("too many redirects".into())
}

/// Returns the checksum of the saved file.
async fn save(
    host: &dyn Host,
    url: Url,
    path: &Path,
) -> Result<String, Box<dyn std::error::Error>> {
    let mut response = get(host, url).await?;
    if !response.status().is_success() {
        return Err(format!("the server returned {}", response.status()).into());
    }
    let (mut file, mut hasher) = (File::create(path)?, images::Hasher::default());
    let mut meter = volume_data::Meter::after_first_bytes(path);
    while let Some(piece) = response.chunk().await? {
        meter.take(piece.len() as u64)?;
        hasher.update(&piece);
        file.write_all(&piece)?;
    }
    set_access(path, (0, 0), 0o600)?;
    Ok(hasher.finish().to_string())
}
