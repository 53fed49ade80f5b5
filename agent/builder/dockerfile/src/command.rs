//! The options and arguments of each instruction.

use crate::text::{first_word, parse_bool, unquote, words};
use serde_json::{Value, json};

/// Meaning of an instruction. Its strings still have their quotes and variables.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    From {
        image: String,
        name: Option<String>,
        platform: Option<String>,
    },
    /// Names with their defaults.
    Arg(Vec<(String, Option<String>)>),
    Run(Run),
    Transfer(Transfer),
    Set(Setting),
}

/// An instruction that changes the image's config.
#[derive(Debug, Clone, PartialEq)]
pub enum Setting {
    Cmd(CommandLine),
    Entrypoint(CommandLine),
    Env(Vec<(String, String)>),
    Expose(String),
    Healthcheck(Value),
    Label(Vec<(String, String)>),
    Maintainer(String),
    Onbuild(String),
    Shell(Vec<String>),
    StopSignal(String),
    User(String),
    Volume(Vec<String>),
    Workdir(String),
}

#[derive(Debug, Clone, PartialEq)]
pub enum CommandLine {
    /// Text for the image's shell.
    Shell(String),
    /// A program and its arguments.
    Exec(Vec<String>),
}

/// RUN.
#[derive(Debug, Clone, PartialEq)]
pub struct Run {
    pub command: CommandLine,
    /// Values of `--mount`.
    pub mounts: Vec<String>,
    /// `none` or `host`; absent for the network of the build.
    pub network: Option<String>,
}

/// COPY or ADD.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Transfer {
    pub is_add: bool,
    pub sources: Vec<String>,
    pub heredocs: Vec<Heredoc>,
    pub destination: String,
    pub from: Option<String>,
    pub chown: Option<String>,
    pub chmod: Option<String>,
    pub checksum: Option<String>,
    pub excludes: Vec<String>,
    /// Keeps the folders of the sources' paths.
    pub parents: bool,
    /// Overrides the default of ADD, which unpacks local archives only.
    pub unpack: Option<bool>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Heredoc {
    pub name: String,
    pub content: String,
    /// False if the name is quoted, which keeps variables as they are.
    pub expands: bool,
}

/// Options of HEALTHCHECK that are durations, with their fields in the image's config.
const HEALTH_TIMES: [(&str, &str); 4] = [
    ("interval", "Interval"),
    ("timeout", "Timeout"),
    ("start-period", "StartPeriod"),
    ("start-interval", "StartInterval"),
];

/// Shortest duration of a health check other than zero, in nanoseconds.
const HEALTH_NANOS_MIN: i64 = 1_000_000;

/// Options of an instruction that haven't been read yet.
struct Flags<'a>(Vec<(&'a str, &'a str)>);

/// Options that need no value.
const SWITCHES: [&str; 4] = ["link", "parents", "unpack", "keep-git-dir"];

impl Flags<'_> {
    fn take_all(&mut self, name: &str) -> Vec<String> {
        let found = self.0.extract_if(.., |(own, _)| *own == name);
        found.map(|(_, value)| unquote(value)).collect()
    }

    fn take(&mut self, name: &str) -> Option<String> {
        self.take_all(name).pop()
    }

    fn take_bool(&mut self, name: &str) -> Result<Option<bool>, String> {
        let parse = |value: String| {
            parse_bool(&value).ok_or_else(|| format!("--{name} must be true or false"))
        };
        self.take(name).map(parse).transpose()
    }
}

pub(crate) fn parse(text: &str, heredocs: Vec<Heredoc>, escape: char) -> Result<Command, String> {
    let (keyword, mut rest) = first_word(text, escape);
    let keyword = keyword.to_uppercase();
    let mut flags = Flags(Vec::new());
    while let Some(flag) = rest.strip_prefix("--") {
        // Two dashes alone end the options.
        if flag.starts_with(char::is_whitespace) {
            rest = flag.trim_start();
            break;
        }
        let (flag, behind) = first_word(flag, escape);
        flags.0.push(match flag.split_once('=') {
            Some(pair) => pair,
            None if SWITCHES.contains(&flag) => (flag, "true"),
            None => return Err(format!("--{flag} has no value; write --{flag}=VALUE")),
        });
        rest = behind;
    }
    let command = match keyword.as_str() {
        "FROM" => from(&words(rest, escape), &mut flags)?,
        "ARG" => Command::Arg(arguments(rest, escape)?),
        "RUN" => Command::Run(run(rest, &heredocs, &mut flags)?),
        "COPY" | "ADD" => Command::Transfer(transfer(
            &keyword,
            list(rest, escape)?,
            heredocs,
            &mut flags,
        )?),
        "ONBUILD" => Command::Set(onbuild(rest, heredocs, escape)?),
        _ => Command::Set(setting(&keyword, rest, &mut flags, escape)?),
    };
    match flags.0.first() {
        Some((name, _)) => Err(format!("{keyword} does not support the option --{name}")),
        None if rest.is_empty() && !["RUN", "CMD", "ENTRYPOINT"].contains(&keyword.as_str()) => {
            Err(format!("{keyword} needs an argument"))
        }
        None => Ok(command),
    }
}

fn setting(
    keyword: &str,
    rest: &str,
    flags: &mut Flags<'_>,
    escape: char,
) -> Result<Setting, String> {
    Ok(match keyword {
        "CMD" => Setting::Cmd(command_line(rest)?),
        "ENTRYPOINT" => Setting::Entrypoint(command_line(rest)?),
        "ENV" => Setting::Env(pairs(rest, escape)?),
        "EXPOSE" => Setting::Expose(rest.into()),
        "HEALTHCHECK" => Setting::Healthcheck(healthcheck(rest, flags)?),
        "LABEL" => Setting::Label(pairs(rest, escape)?),
        "MAINTAINER" => Setting::Maintainer(rest.into()),
        "SHELL" => match command_line(rest)? {
            CommandLine::Exec(shell) if !shell.is_empty() => Setting::Shell(shell),
            _ => return Err(r#"SHELL needs a JSON list such as ["/bin/bash", "-c"]"#.into()),
        },
        "STOPSIGNAL" => Setting::StopSignal(rest.into()),
        "USER" => Setting::User(rest.into()),
        "VOLUME" => Setting::Volume(list(rest, escape)?),
        "WORKDIR" => Setting::Workdir(rest.into()),
        _ => {
            return Err(format!(
                "unknown instruction {keyword:.40}; correct it, or continue the line before with {escape}"
            ));
        }
    })
}

fn from(words: &[String], flags: &mut Flags<'_>) -> Result<Command, String> {
    let (image, name) = match words {
        [image] => (image, None),
        [image, word, name] if word.eq_ignore_ascii_case("as") => {
            (image, Some(name.to_lowercase()))
        }
        _ => return Err("expected FROM IMAGE or FROM IMAGE AS NAME".into()),
    };
    Ok(Command::From {
        image: image.clone(),
        name,
        platform: flags.take("platform"),
    })
}

fn arguments(text: &str, escape: char) -> Result<Vec<(String, Option<String>)>, String> {
    let argument = |word: &String| match assignment(word) {
        (name, _) if name.is_empty() => Err(format!("{word:?} has no name; write NAME=VALUE")),
        pair => Ok(pair),
    };
    words(text, escape).iter().map(argument).collect()
}

fn run(rest: &str, heredocs: &[Heredoc], flags: &mut Flags<'_>) -> Result<Run, String> {
    let is_only_marker = |marker: &str| !marker.trim_start_matches(['-', ' ']).contains(' ');
    let command = match heredocs {
        [] => command_line(rest)?,
        [script] if rest.strip_prefix("<<").is_some_and(is_only_marker) => {
            CommandLine::Shell(script.content.clone())
        }
        _ => CommandLine::Shell(with_heredocs(rest, heredocs)),
    };
    let network = flags.take("network").filter(|name| name != "default");
    if !matches!(network.as_deref(), None | Some("none" | "host")) {
        return Err("--network must be default, none or host".into());
    }
    if flags.take("security").is_some_and(|mode| mode != "sandbox") {
        return Err("RUN supports the option --security only with the value sandbox".into());
    }
    Ok(Run {
        command,
        mounts: flags.take_all("mount"),
        network,
    })
}

fn transfer(
    keyword: &str,
    mut sources: Vec<String>,
    heredocs: Vec<Heredoc>,
    flags: &mut Flags<'_>,
) -> Result<Transfer, String> {
    let destination = sources.pop().filter(|_| !sources.is_empty());
    let destination =
        destination.ok_or_else(|| format!("{keyword} needs a source and a destination"))?;
    sources.retain(|word| !word.starts_with("<<"));
    // The option only affects the cache of BuildKit.
    flags.take_bool("link")?;
    let is_add = keyword == "ADD";
    if is_add {
        // The option only affects Git repositories, which are refused.
        flags.take_bool("keep-git-dir")?;
    }
    Ok(Transfer {
        is_add,
        sources,
        heredocs,
        destination,
        from: if is_add { None } else { flags.take("from") },
        chown: flags.take("chown"),
        chmod: flags.take("chmod"),
        checksum: if is_add { flags.take("checksum") } else { None },
        excludes: flags.take_all("exclude"),
        parents: flags.take_bool("parents")?.unwrap_or_default(),
        unpack: if is_add {
            flags.take_bool("unpack")?
        } else {
            Some(false)
        },
    })
}

fn onbuild(rest: &str, heredocs: Vec<Heredoc>, escape: char) -> Result<Setting, String> {
    let keyword = first_word(rest, escape).0.to_uppercase();
    if ["", "ONBUILD", "FROM", "MAINTAINER"].contains(&keyword.as_str()) {
        return Err("ONBUILD needs an instruction other than ONBUILD, FROM and MAINTAINER".into());
    }
    let trigger = with_heredocs(rest, &heredocs);
    parse(rest, heredocs, escape)?;
    Ok(Setting::Onbuild(trigger))
}

fn healthcheck(rest: &str, flags: &mut Flags<'_>) -> Result<Value, String> {
    let (kind, rest) = first_word(rest, '\\');
    let test = match (kind.to_uppercase().as_str(), command_line(rest)?) {
        ("NONE", _) if rest.is_empty() => vec!["NONE".into()],
        ("CMD", CommandLine::Shell(text)) if !text.is_empty() => vec!["CMD-SHELL".into(), text],
        ("CMD", CommandLine::Exec(args)) if !args.is_empty() => [vec!["CMD".into()], args].concat(),
        _ => return Err("expected HEALTHCHECK [OPTIONS] CMD COMMAND or HEALTHCHECK NONE".into()),
    };
    let mut check = json!({ "Test": test });
    for (name, field) in HEALTH_TIMES {
        if let Some(text) = flags.take(name).filter(|text| text != "0") {
            let time = text.parse::<jiff::SignedDuration>().ok();
            let nanos = time
                .and_then(|time| i64::try_from(time.as_nanos()).ok())
                .filter(|nanos| *nanos == 0 || *nanos >= HEALTH_NANOS_MIN);
            check[field] = nanos
                .ok_or_else(|| {
                    format!("--{name}={text} is not a duration such as 30s, of at least 1ms")
                })?
                .into();
        }
    }
    if let Some(text) = flags.take("retries") {
        check["Retries"] = text
            .parse::<u32>()
            .map_err(|_| format!("--retries={text} is not a number"))?
            .into();
    }
    Ok(check)
}

/// Parses `A=1 B=2`, or the older form `A rest of the line`.
fn pairs(text: &str, escape: char) -> Result<Vec<(String, String)>, String> {
    let (first, rest) = first_word(text, escape);
    if !first.contains('=') && !rest.is_empty() {
        return Ok(vec![(first.into(), rest.into())]);
    }
    let pair = |word: &String| match assignment(word) {
        (name, Some(value)) if !name.is_empty() => Ok((name, value)),
        _ => Err(format!(
            "expected NAME=VALUE, found {word:?}; put a value with spaces in quotes"
        )),
    };
    words(text, escape).iter().map(pair).collect()
}

fn assignment(word: &str) -> (String, Option<String>) {
    match word.split_once('=') {
        Some((name, value)) => (name.into(), Some(value.into())),
        None => (word.into(), None),
    }
}

fn command_line(text: &str) -> Result<CommandLine, String> {
    Ok(json_list(text)?.map_or_else(|| CommandLine::Shell(text.into()), CommandLine::Exec))
}

fn list(text: &str, escape: char) -> Result<Vec<String>, String> {
    Ok(json_list(text)?.unwrap_or_else(|| words(text, escape)))
}

/// Returns the items of a JSON list, or `None` for any other text.
fn json_list(text: &str) -> Result<Option<Vec<String>>, String> {
    let Ok(items) = serde_json::from_str::<Vec<Value>>(text) else {
        return Ok(None);
    };
    let string = |item| match item {
        Value::String(text) => Ok(text),
        other => Err(format!(
            "a JSON list may hold only strings; put {other} in double quotes"
        )),
    };
    items
        .into_iter()
        .map(string)
        .collect::<Result<_, _>>()
        .map(Some)
}

fn with_heredocs(line: &str, heredocs: &[Heredoc]) -> String {
    heredocs.iter().fold(line.to_owned(), |text, heredoc| {
        text + "\n" + &heredoc.content + &heredoc.name
    })
}
