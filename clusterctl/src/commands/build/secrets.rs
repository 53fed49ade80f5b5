//! Secrets of a build. They travel in a header, because the node writes the context to disk.

use crate::commands::payload;
use anyhow::{Context, Result, bail, ensure};
use api::model::PayloadData;
use std::collections::BTreeMap;
use std::path::Path;

/// Maximum size of all secrets. In Base64, it is below the node's limit for the headers of a request.
const BYTES_MAX: usize = 200 << 10;

/// Reads the secret that a `--secret` names. With only an id, that is the name of a variable, or else of a file.
pub fn read(option: &str) -> Result<(String, PayloadData)> {
    const USAGE: &str = "--secret takes id=NAME,src=FILE or id=NAME,env=VARIABLE";
    let (mut id, mut source, mut is_variable) = (None, None, None);
    for field in option.split(',') {
        match field.split_once('=') {
            Some(("id", value)) => id = Some(value),
            Some(("src" | "source", value)) => source = Some(value),
            Some(("env", value)) => (source, is_variable) = (Some(value), Some(true)),
            Some(("type", kind @ ("env" | "file"))) => is_variable = Some(kind == "env"),
            _ => bail!(USAGE),
        }
    }
    let id = id.context(USAGE)?;
    let name = source.unwrap_or(id);
    let variable = std::env::var_os(name);
    let content = if is_variable.unwrap_or(source.is_none() && variable.is_some()) {
        variable
            .with_context(|| format!("the variable {name} of the secret {id} is not set"))?
            .into_encoded_bytes()
    } else {
        payload::read_file(Path::new(name), BYTES_MAX)
            .with_context(|| format!("can't read the secret {id} from {name}"))?
    };
    Ok((id.into(), content.into()))
}

/// Returns the value of the header: a form whose values are in Base64.
pub fn header(secrets: &BTreeMap<String, PayloadData>) -> Result<String> {
    let bytes: usize = secrets.values().map(|data| data.as_bytes().len()).sum();
    ensure!(
        bytes <= BYTES_MAX,
        "the secrets of a build may have {BYTES_MAX} bytes in total; pass smaller ones"
    );
    let pairs = secrets
        .iter()
        .map(|(id, data)| (id, data_encoding::BASE64URL_NOPAD.encode(data.as_bytes())));
    Ok(form_urlencoded::Serializer::new(String::new())
        .extend_pairs(pairs)
        .finish())
}
