//! Reads a pasted Compose file. It has no folder and no environment: it must not reach those of the manager.

use api::model::{Command, StackSpec};
use compose::Input;
use std::io::{Error, ErrorKind};
use std::path::Path;
use std::sync::LazyLock;

/// Start of relative paths. It is only a mark, and is never opened.
const FOLDER: &str = "/(pasted)";
static CURE: LazyLock<String> =
    LazyLock::new(|| format!("use {} in the project's folder", Command::deploy()));

/// Returns the stack and the warnings, or all errors. An empty `stack` takes the file's `name`.
pub(super) fn read(stack: &str, file: &str) -> Result<(StackSpec, Vec<String>), Vec<String>> {
    let read_file = |path: &Path, _: usize| -> Result<Vec<u8>, Error> {
        // The reader always looks for this one.
        let kind = if path == Path::new(FOLDER).join(".env") {
            ErrorKind::NotFound
        } else {
            ErrorKind::PermissionDenied
        };
        Err(Error::new(
            kind,
            format!("a pasted file can't use other files; {}", *CURE),
        ))
    };
    let mut input = Input {
        stack,
        files: vec![("compose.yml".into(), file.as_bytes().to_vec())],
        env_files: Vec::new(),
        profiles: Vec::new(),
        env: &|_| None,
        read_file: &read_file,
        base_dir: Path::new(FOLDER),
    };
    let name = match stack {
        "" => compose::stack_name(&input).ok_or_else(|| {
            vec!["the stack has no name: enter one, or add `name:` to the file".to_owned()]
        })?,
        name => name.to_owned(),
    };
    input.stack = &name;
    let (spec, warnings, builds) =
        compose::read_with_builds(input).map_err(|errors| texts(&errors))?;
    let built = builds.iter().map(|build| {
        format!(
            "image {}: a pasted file can't build; {}",
            build.tags.join(", "),
            *CURE
        )
    });
    let errors: Vec<String> = built.chain(relative_mounts(&spec)).collect();
    match errors.is_empty() {
        true => Ok((spec, texts(&warnings))),
        false => Err(errors),
    }
}

fn texts(messages: &[impl ToString]) -> Vec<String> {
    let folder = format!("{FOLDER}/");
    messages
        .iter()
        .map(|message| message.to_string().replace(&folder, "./"))
        .collect()
}

/// Returns an error for each mount of a path beside the file.
fn relative_mounts(spec: &StackSpec) -> Vec<String> {
    let mut errors = Vec::new();
    for (name, service) in &spec.services {
        for mount in &service.spec.template.container.mounts {
            let device = mount.options.driver_opts.get("device");
            if mount.options.project.is_some()
                || device.is_some_and(|path| path.starts_with(FOLDER))
            {
                let target = &mount.target;
                errors.push(format!(
                    "service {name}: the mount at {target} has a relative path, and a pasted file has no folder; {}", *CURE
                ));
            }
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_reads_a_file_of_this_machine() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, content: &str| {
            std::fs::write(dir.path().join(name), content).unwrap();
            dir.path().join(name).display().to_string()
        };
        let yaml = write("other.yml", "services: {a: {image: PRIVATE}}");
        let (env, json) = (write("env", "PRIVATE=1"), write("seccomp.json", "{}"));
        write("Dockerfile", "FROM PRIVATE");
        let folder = dir.path().display();
        for file in [
            format!("include: [{yaml}]"),
            format!("services: {{w: {{extends: {{file: {yaml}, service: a}}}}}}"),
            format!("services: {{w: {{image: a, env_file: {env}}}}}"),
            format!("services: {{w: {{image: a, label_file: {env}}}}}"),
            format!("services: {{w: {{image: a, security_opt: ['seccomp={json}']}}}}"),
            format!("services: {{w: {{build: {folder}}}}}"),
            format!("services: {{w: {{image: a, secrets: [s]}}}}\nsecrets: {{s: {{file: {env}}}}}"),
            format!("services: {{w: {{image: a, configs: [c]}}}}\nconfigs: {{c: {{file: {env}}}}}"),
            "services: {w: {image: a, env_file: .env}}".into(),
            "services: {w: {build: {dockerfile_inline: FROM a}}}".into(),
            "services: {w: {image: a, volumes: ['./data:/data']}}".into(),
            "services: {w: {image: a, volumes: ['../etc:/data']}}".into(),
            "services: {w: {image: a, volumes: ['v:/v']}}\nvolumes: {v: {driver_opts: {type: none, o: bind, device: ./v}}}".into(),
        ] {
            let errors = read("s", &file).unwrap_err().join("\n");
            assert!(errors.contains("a pasted file") && !errors.contains("PRIVATE"), "{file}: {errors}");
        }
    }

    #[test]
    fn the_variables_of_this_process_are_unset() {
        let path = std::env::var("PATH").unwrap();
        let (spec, warnings) = read(
            "s",
            "services: {w: {image: a, environment: [PATH, 'COPY=${PATH}', 'B=${PATH:-b}']}}",
        )
        .unwrap();
        let env = &spec.services["s_w"].spec.template.container.env;
        assert!(
            env.contains(&"B=b".to_owned()) && !env.concat().contains(&path),
            "{env:?}"
        );
        assert!(warnings.concat().contains("PATH"), "{warnings:?}");
        for file in [
            "services: {w: {image: a, secrets: [s]}}\nsecrets: {s: {environment: PATH}}",
            "services: {w: {image: a, volumes: ['~/x:/x']}}",
        ] {
            assert!(read("s", file).is_err(), "{file}");
        }
    }

    #[test]
    fn a_file_with_a_bom_and_crlf_can_name_its_stack() {
        let (spec, warnings) = read(
            "",
            "\u{feff}name: shop\r\nservices:\r\n  w:\r\n    image: a\r\n",
        )
        .unwrap();
        assert_eq!((spec.name.as_str(), warnings), ("shop", vec![]));
        assert!(read("", "services: {w: {image: a}}").is_err());
    }
}
