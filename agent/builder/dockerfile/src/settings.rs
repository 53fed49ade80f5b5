//! The effect of instructions on an image's config file.

use crate::command::{Command, CommandLine, Setting};
use crate::error::Error;
use crate::expand::{Scope, Variables};
use crate::parse::parse;
use crate::text::clean_path;
use serde_json::{Value, json};

const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Names of Linux's signals, without the numbered real-time signals.
const SIGNALS: &str = "ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT RTMAX RTMIN SEGV \
    STKFLT STOP SYS TERM TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ";

/// An image's config file while instructions change it. Unknown fields are kept.
#[derive(Debug, Clone)]
pub struct Settings {
    /// An object, as is its field `config`.
    file: Value,
    /// Values of the declared build arguments, unless a later ENV has set the same name.
    pub args: Variables,
    escape: char,
    /// True if ENTRYPOINT must keep the command, because it doesn't come from the base image.
    has_own_cmd: bool,
}

/// Applies instructions to an image's config file, for `commit --change` and `import --change`.
pub fn apply_changes(config: &mut Value, changes: &[&str]) -> Result<(), Error> {
    let file = parse(&changes.join("\n"))?;
    let mut settings = Settings::new(config.clone(), file.escape);
    for instruction in &file.instructions {
        let Command::Set(setting) = &instruction.command else {
            return Err(instruction
                .error("a change can't use FROM, ARG, RUN, COPY or ADD; build an image instead"));
        };
        settings
            .apply(setting)
            .map_err(|problem| instruction.error(problem))?;
    }
    *config = settings.file;
    Ok(())
}

impl Settings {
    pub fn new(mut file: Value, escape: char) -> Self {
        object(&mut object(&mut file)["config"]);
        Self {
            file,
            args: Variables::new(),
            escape,
            has_own_cmd: false,
        }
    }

    /// Starts a stage on this image. Removes and returns the image's ONBUILD triggers.
    pub fn start_stage(&mut self) -> Vec<String> {
        self.has_own_cmd = false;
        if !self.scope().variables.contains_key("PATH") {
            self.set_env("PATH", DEFAULT_PATH);
        }
        let triggers = self.strings("OnBuild");
        self.set("OnBuild", Value::Null);
        triggers
    }

    pub fn file(&self) -> &Value {
        &self.file
    }

    /// Returns the environment and the build arguments. Of an ENV and an ARG with one name, the later one applies.
    pub fn scope(&self) -> Scope {
        let mut variables = Variables::new();
        let env = self.strings("Env");
        let pairs = env.iter().filter_map(|entry| entry.split_once('='));
        variables.extend(pairs.map(|(name, value)| (name.into(), value.into())));
        variables.extend(self.args.clone());
        Scope {
            variables,
            escape: self.escape,
        }
    }

    pub fn user(&self) -> &str {
        self.file["config"]["User"].as_str().unwrap_or_default()
    }

    /// Resolves a path from the working directory.
    pub fn absolute(&self, path: &str) -> String {
        let start = self.file["config"]["WorkingDir"]
            .as_str()
            .filter(|_| !path.starts_with('/'));
        format!(
            "/{}",
            clean_path(&format!("{}/{path}", start.unwrap_or_default()))
        )
    }

    /// Returns the program and arguments of a command.
    pub fn argv(&self, command: &CommandLine) -> Vec<String> {
        match (command, self.strings("Shell")) {
            (CommandLine::Exec(argv), _) => argv.clone(),
            (CommandLine::Shell(text), shell) if shell.is_empty() => {
                vec!["/bin/sh".into(), "-c".into(), text.clone()]
            }
            (CommandLine::Shell(text), shell) => [shell, vec![text.clone()]].concat(),
        }
    }

    pub fn set_label(&mut self, name: &str, value: &str) {
        object(&mut self.file["config"]["Labels"])[name] = value.into();
    }

    /// Adds an instruction to the history, with the time of its layer if it made one. Other instructions keep the time of
    /// the image, so that a cached build results in the same id.
    pub fn record(&mut self, instruction: &str, layer_created: Option<&str>) {
        let mut entry = json!({ "created_by": instruction });
        match layer_created {
            Some(time) => self.file["created"] = time.into(),
            None => entry["empty_layer"] = true.into(),
        }
        entry["created"] = self.file["created"].clone();
        push(&mut self.file["history"], entry);
    }

    pub fn apply(&mut self, setting: &Setting) -> Result<(), String> {
        let scope = self.scope();
        match setting {
            Setting::Cmd(command) => {
                self.set("Cmd", self.argv(command));
                self.has_own_cmd = true;
            }
            Setting::Entrypoint(command) => {
                self.set("Entrypoint", self.argv(command));
                if !self.has_own_cmd {
                    self.set("Cmd", Value::Null);
                }
            }
            Setting::Env(pairs) => {
                for (name, value) in pairs {
                    self.set_env(&scope.word(name)?, &scope.word(value)?);
                }
            }
            Setting::Label(pairs) => {
                for (name, value) in pairs {
                    self.set_label(&scope.word(name)?, &scope.word(value)?);
                }
            }
            Setting::Expose(text) => {
                for word in scope.word(text)?.to_lowercase().split_whitespace() {
                    for port in ports(word)
                        .ok_or_else(|| format!("{word:?} is not a port such as 80 or 53/udp"))?
                    {
                        object(&mut self.file["config"]["ExposedPorts"])[port] = json!({});
                    }
                }
            }
            Setting::Volume(paths) => {
                for path in paths {
                    let path = scope
                        .option(Some(path))?
                        .ok_or("the path of the volume is empty")?;
                    object(&mut self.file["config"]["Volumes"])[path] = json!({});
                }
            }
            Setting::Healthcheck(check) => self.set("Healthcheck", check.clone()),
            Setting::Maintainer(name) => self.file["author"] = name.as_str().into(),
            Setting::Onbuild(trigger) => {
                push(&mut self.file["config"]["OnBuild"], trigger.as_str().into())
            }
            Setting::Shell(shell) => self.set("Shell", shell.clone()),
            Setting::StopSignal(signal) => {
                let signal = scope.word(signal)?;
                if !is_signal(&signal) {
                    return Err(format!(
                        "invalid signal: {signal}; use a name such as SIGTERM, or a number"
                    ));
                }
                self.set("StopSignal", signal);
            }
            Setting::User(user) => self.set("User", scope.word(user)?),
            Setting::Workdir(path) => self.set("WorkingDir", self.absolute(&scope.word(path)?)),
        }
        Ok(())
    }

    fn set(&mut self, field: &str, value: impl Into<Value>) {
        self.file["config"][field] = value.into();
    }

    fn set_env(&mut self, name: &str, value: &str) {
        self.args.remove(name);
        let (mut env, start) = (self.strings("Env"), format!("{name}="));
        match env.iter_mut().rfind(|entry| entry.starts_with(&start)) {
            Some(entry) => *entry = start + value,
            None => env.push(start + value),
        }
        self.set("Env", env);
    }

    fn strings(&self, field: &str) -> Vec<String> {
        serde_json::from_value(self.file["config"][field].clone()).unwrap_or_default()
    }
}

/// Replaces any value but an object by an empty object.
fn object(value: &mut Value) -> &mut Value {
    if !value.is_object() {
        *value = json!({});
    }
    value
}

fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        other => *other = json!([item]),
    }
}

/// Returns the ports of `[HOST:]FIRST[-LAST][/PROTOCOL]`.
fn ports(word: &str) -> Option<Vec<String>> {
    let (range, protocol) = word.split_once('/').unwrap_or((word, ""));
    let protocol = if protocol.is_empty() { "tcp" } else { protocol };
    let range = range.rsplit(':').next()?;
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    let range = first.parse::<u16>().ok()?..=last.parse().ok()?;
    let is_valid = !range.is_empty() && ["tcp", "udp", "sctp"].contains(&protocol);
    is_valid.then(|| range.map(|port| format!("{port}/{protocol}")).collect())
}

fn is_signal(text: &str) -> bool {
    let text = text.to_uppercase();
    let name = text.strip_prefix("SIG").unwrap_or(&text);
    match name.strip_prefix("RTMIN+").or(name.strip_prefix("RTMAX-")) {
        Some(offset) => matches!(offset.parse::<u8>(), Ok(..=30)),
        None => {
            matches!(text.parse::<u8>(), Ok(1..=64)) || SIGNALS.split(' ').any(|own| own == name)
        }
    }
}
