//! Hints for command lines that users of Docker and Compose guess. clap's own suggestions compare only the spelling.

use crate::cli::Cli;
use api::findings::COMMAND_INDENT;
use api::text::shell_word;
use clap::Parser;

/// A guess, its purpose, and the right command. A word with `*` repeats for each further argument of the guess. `STACK` does
/// the same, and adds the folder's stack if they name none.
#[rustfmt::skip]
const COMMANDS: &[(&str, &str, &str)] = &[
    ("up", "deploy all services of a Compose file", "deploy *"),
    ("compose up", "deploy all services of a Compose file", "deploy *"),
    ("compose down", "remove a whole stack, except its named volumes", "stack rm STACK"),
    ("compose config", "check a Compose file", "deploy --check"),
    ("compose logs", "read the output of all services", "stack logs"),
    ("compose ps", "list the tasks of a stack", "stack ps"),
    ("compose stop", "stop a stack or one of its services", "stack stop *"),
    ("compose start", "start a stack or one of its services", "stack start *"),
    ("down", "remove a whole stack, except its named volumes", "stack rm STACK"),
    ("rollback", "return a stack to its previous release", "stack rollback STACK"),
    ("history", "list the releases of a stack", "stack history STACK"),
    ("ls", "list the stacks", "stack ls *"),
    ("scale", "change the number of a service's tasks", "service scale *"),
    ("service stop", "stop a service", "stop *"),
    ("service start", "start a stopped service", "start *"),
    ("version", "print the version", "--version"),
    ("info", "see the state of the cluster", "status"),
    ("system info", "see the state of the cluster", "status"),
    ("system df", "see what fills the disks", "df"),
    ("system prune", "remove unused images", "image prune"),
];

/// An option of Compose, the advice, and its replacement in `deploy`.
#[rustfmt::skip]
const OPTIONS: [(&str, &str, Option<&str>); 4] = [
    ("--dry-run", "To see what would change", Some("--plan")),
    ("--build", "Every deploy builds the images", None),
    ("--wait", "Every deploy waits for its tasks", None),
    ("--remove-orphans", "Every deploy removes the services that the file lacks", None),
];

/// Returns the error for a refused command line, if that is a known guess. `stack` is that of the folder.
pub fn lines(mut words: Vec<String>, stack: Option<String>) -> Option<Vec<String>> {
    let mut start = vec!["clusterctl".to_owned()];
    // The hint has to reach the same cluster.
    let is_target = |word: &String| {
        ["-H", "--host", "--context"]
            .iter()
            .any(|option| word.starts_with(option))
    };
    while let Some(at) = words.iter().position(is_target) {
        let has_next = matches!(&*words[at], "-H" | "--host" | "--context") && at + 1 < words.len();
        start.extend(words.drain(at..=at + usize::from(has_next)));
    }
    let of_command = correct_command(&mut words, stack);
    let [problem, advice] = of_command
        .or(correct_deploy(&mut words))
        .or_else(|| correct_service_run(&mut words))
        .or_else(|| join_time(&mut words))?;
    let is_refused = |words: &[String]| {
        Cli::try_parse_from(start.iter().chain(words)).is_err_and(|error| error.use_stderr())
    };
    // Dropping an unknown option could make a harmless guess harmful, so the help stands in.
    while is_refused(&words) {
        words.pop_if(|word| word == "--help");
        if is_refused(&[&words[..], &["--help".into()]].concat()) {
            words.pop()?;
        }
        words.push("--help".into());
    }
    let line = Vec::from_iter(start.iter().chain(&words).map(|word| shell_word(word))).join(" ");
    Some(vec![
        format!("error: {problem}"),
        format!("  {advice}:"),
        format!("{COMMAND_INDENT}{line}"),
    ])
}

/// Replaces a guessed command. Returns the problem and the advice.
fn correct_command(words: &mut Vec<String>, stack: Option<String>) -> Option<[String; 2]> {
    let line = words.join(" ") + " ";
    if stack.is_some() && lacks_only_a_name_for_logs(words) {
        words.insert(0, "stack".into());
        return Some(["logs needs a name".into(), "For all services".into()]);
    }
    if stack.is_some() && words[..] == ["config"] {
        *words = vec!["deploy".into(), "--check".into()];
        return Some([
            "config needs a subcommand, such as ls".into(),
            "To check the Compose file".into(),
        ]);
    }
    if matches!(&words[..], [command, name] if command == "ps" && !name.starts_with('-')) {
        words.insert(0, "service".into());
        return Some([
            "ps takes no name".into(),
            "To list the tasks of a service".into(),
        ]);
    }
    let (guess, purpose, right) = COMMANDS
        .iter()
        .find(|(guess, ..)| line.starts_with(&format!("{guess} ")))?;
    let mut rest = words.get(guess.split(' ').count()..)?.to_vec();
    if right.ends_with("STACK") && rest.iter().all(|word| word.starts_with('-')) {
        rest.push(stack.unwrap_or("STACK".into()));
    }
    // `up` takes services where `deploy` takes a stack.
    let mut before = String::new();
    rest.retain(|word| {
        let before = std::mem::replace(&mut before, word.clone());
        !guess.ends_with("up")
            || word.starts_with('-')
            || ["-f", "-c", "--file", "--env-file", "--profile"].contains(&&*before)
    });
    words.clear();
    for word in right.replace("STACK", "*").split(' ') {
        match word.contains('*') {
            true => words.extend(rest.iter().map(|argument| word.replace('*', argument))),
            false => words.push(word.into()),
        }
    }
    Some([
        format!("there is no command `{guess}`"),
        format!("To {purpose}"),
    ])
}

fn lacks_only_a_name_for_logs(words: &[String]) -> bool {
    let with_name = [&["clusterctl".to_owned()], words, &["NAME".to_owned()]].concat();
    words.first().is_some_and(|word| word == "logs") && Cli::try_parse_from(with_name).is_ok()
}

/// Does the same for `service run` in the form of `docker compose run`.
fn correct_service_run(words: &mut Vec<String>) -> Option<[String; 2]> {
    const IMPLIED: [&str; 5] = ["--rm", "-it", "-i", "-t", "-T"];
    if words.get(..2)? != ["service", "run"] {
        return None;
    }
    let mut problem = None;
    while IMPLIED.contains(&words.get(2)?.as_str()) {
        problem = Some(format!("service run needs no option {}", words.remove(2)));
    }
    if words
        .get(2..4)
        .is_some_and(|pair| pair.iter().all(|word| !word.starts_with('-')))
    {
        words.insert(3, "--".into());
        problem = Some("service run needs -- before the command".into());
    }
    Some([problem?, "To run it in a temporary container".into()])
}

/// Does the same for the arguments of `deploy`.
fn correct_deploy(words: &mut Vec<String>) -> Option<[String; 2]> {
    words
        .iter()
        .find(|word| *word != "stack")
        .filter(|word| *word == "deploy")?;
    let mut hint = None;
    for at in (1..words.len()).rev() {
        let word = words[at].clone();
        let is_value =
            ["-c", "-f", "--file", "--compose-file", "-m", "--message"].contains(&&*words[at - 1]);
        if let Some((_, advice, right)) = OPTIONS.iter().find(|(guess, ..)| *guess == word) {
            words.splice(at..=at, right.map(Into::into));
            hint = Some([format!("deploy has no option {word}"), (*advice).into()]);
        } else if !is_value && !word.starts_with('-') && crate::names::not_a_file(&word).is_err() {
            words.insert(at, "-c".into());
            hint = Some([
                format!("{word} is not the name of a stack"),
                "To name a Compose file".into(),
            ]);
        }
    }
    hint
}

/// Does the same for a time that was pasted without quotes.
fn join_time(words: &mut Vec<String>) -> Option<[String; 2]> {
    let option = words
        .iter()
        .position(|word| matches!(word.as_str(), "--at" | "--since" | "--until"))?;
    let start = option + 1;
    let now = jiff::Timestamp::now();
    let end = (start + 1..words.len())
        .rfind(|end| crate::time::parse_time(&words[start..=*end].join(" "), now).is_ok())?;
    let time = words[start..=end].join(" ");
    words.splice(start..=end, [time]);
    Some([
        format!("the time after {} has several words", words[option]),
        "Put it in quotes".into(),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(line: &str) -> Option<String> {
        let words = shlex::split(line).unwrap();
        assert!(Cli::try_parse_from([&["clusterctl".into()], &words[..]].concat()).is_err());
        let last = lines(words, Some("notes".into()))?.pop()?;
        Some(shlex::split(&last)?[1..].join(" "))
    }

    #[test]
    fn a_guess_gets_the_command_that_was_meant() {
        for (guess, right) in [
            ("up -d --build worker", "deploy -d"),
            ("up -f a.yml --dry-run", "deploy -f a.yml --plan"),
            ("down --context prod", "--context prod stack rm notes"),
            ("down --dry-run", "stack rm --help"),
            ("-H ssh://a rollback shop", "-H ssh://a stack rollback shop"),
            ("history", "stack history notes"),
            ("scale web=3", "service scale web=3"),
            ("scale", "service scale --help"),
            ("service stop shop_web shop_db", "stop shop_web shop_db"),
            ("compose stop web", "stack stop web"),
            ("version", "--version"),
            ("info", "status"),
            ("ls", "stack ls"),
            ("config", "deploy --check"),
            ("ps web", "service ps web"),
            ("logs -f", "stack logs -f"),
            ("logs --tail 5", "stack logs --tail 5"),
            ("compose up -d web", "deploy -d"),
            ("service run web python -V", "service run web -- python -V"),
            ("service run --rm web -- ls -t", "service run web -- ls -t"),
            ("system df -v", "df"),
            ("deploy --build -c a.yml", "deploy -c a.yml"),
            ("deploy compose.yaml", "deploy -c compose.yaml"),
            (
                "stack deploy --dry-run a.yml b",
                "stack deploy --plan -c a.yml b",
            ),
        ] {
            assert_eq!(hint(guess).as_deref(), Some(right), "{guess}");
        }
        for other in ["sevice ls", "deploy --pln", "upgrade", "-H", ""] {
            assert_eq!(hint(other), None, "{other}");
        }
    }

    #[test]
    fn a_pasted_time_gets_its_quotes() {
        let words = shlex::split("volume restore --at 2026-01-02 14:32:10 UTC notes_db").unwrap();
        let advice = lines(words, None).unwrap().pop().unwrap();
        assert!(
            advice.ends_with("--at '2026-01-02 14:32:10 UTC' notes_db"),
            "{advice}"
        );
    }
}
