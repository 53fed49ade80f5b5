//! Tests of reading Compose files: honoured keys, errors and warnings, and arbitrary input.

mod auto_update;
mod backup;
mod build;
mod containers;
mod depends_on;
mod errors;
mod extensions;
mod files;
mod forms;
mod honoured;
mod include;
mod keys;
mod marks;
mod mounts;
mod node_features;
mod payloads;
mod plugins;
mod properties;
mod published;
mod routes;
mod samples;
mod schedules;
mod standby;
mod surprises;
mod values;

use super::*;
use api::model::StackService;

fn env(name: &str) -> Option<String> {
    match name {
        "TAG" => Some("7.2".into()),
        "TWO" => Some("2".into()),
        "PASSED" => Some("on".into()),
        "HOME" => Some("/home/me".into()),
        _ => None,
    }
}

/// Returns the content of the files that the tests' Compose files refer to.
fn disk(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    match path.to_str() {
        Some("/home/me/shop/password.txt") => Ok(b"hunter2\n".to_vec()),
        Some("/home/me/shop/conf/site.conf" | "/etc/site.conf") => Ok(b"listen 80;".to_vec()),
        Some("/home/me/shop/seccomp.json") => {
            Ok(b"{\n  \"defaultAction\": \"SCMP_ACT_ALLOW\"\n}".to_vec())
        }
        Some("/home/me/shop/empty" | "/home/me/shop/app/Dockerfile") => Ok(vec![]),
        Some("/home/me/shop/big") => Ok(vec![b'x'; limit + 1]),
        Some("/home/me/shop/full") => Ok(vec![b'x'; limit]),
        _ => Err(io::ErrorKind::NotFound.into()),
    }
}

/// Returns the input with these files for the stack `shop`.
fn input<'a>(files: &[(&str, &str)]) -> Input<'a> {
    let file = |(name, text): &(&str, &str)| (PathBuf::from(name), text.as_bytes().to_vec());
    Input {
        stack: "shop",
        files: files.iter().map(file).collect(),
        env_files: vec![],
        profiles: vec![],
        env: &env,
        read_file: &disk,
        base_dir: Path::new("/home/me/shop"),
    }
}

/// Returns warnings and errors as users see them.
fn shown(input: Input<'_>) -> Result<(StackSpec, Vec<String>), Vec<String>> {
    match read(input) {
        Ok((spec, warnings)) => Ok((spec, warnings.iter().map(ToString::to_string).collect())),
        Err(errors) => Err(errors.iter().map(ToString::to_string).collect()),
    }
}

/// Reads a text as the file `stack.yml` of the stack `shop`. Returns warnings and errors as users see them.
fn read_file(text: &str) -> Result<(StackSpec, Vec<String>), Vec<String>> {
    shown(input(&[("stack.yml", text)]))
}

/// Returns a Compose file with a service `web`, which has an image and these lines. They start at line 4.
fn web(lines: &str) -> String {
    let indented: String = lines.lines().map(|line| format!("    {line}\n")).collect();
    format!("services:\n  web:\n    image: nginx\n{indented}")
}

/// Returns the service `web` and the warnings of a valid file.
fn taken(text: &str) -> (StackService, Vec<String>) {
    let (mut spec, warnings) =
        read_file(text).unwrap_or_else(|errors| panic!("{text}\n{errors:#?}"));
    (
        spec.services
            .remove("shop_web")
            .expect("the file has a service web"),
        warnings,
    )
}

/// Returns the errors of an invalid file.
fn refused(text: &str) -> Vec<String> {
    match read_file(text) {
        Ok((spec, _)) => panic!("{text}\nwas accepted: {spec:#?}"),
        Err(errors) => errors,
    }
}
