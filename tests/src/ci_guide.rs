//! Turns the pipelines of docs/guides/ci.md into shell scripts.

const PAGE: &str = include_str!("../../docs/guides/ci.md");

/// Returns the variables and commands of GitLab's pipeline and of GitHub's workflow below a heading.
pub fn scripts(heading: &str) -> [String; 2] {
    [
        script(heading, "# .gitlab-ci.yml", "- "),
        script(heading, "# .github/workflows/deploy.yml", "- run: "),
    ]
}

fn script(heading: &str, first_line: &str, command_prefix: &str) -> String {
    let lines = PAGE
        .lines()
        .skip_while(|line| *line != heading)
        .skip_while(|line| *line != first_line)
        .take_while(|line| *line != "```");
    let convert = |line: &str| {
        if let Some(command) = line.strip_prefix(command_prefix) {
            return Some(format!("{command}\n"));
        }
        let (name, value) = line
            .split_once(": ")
            .filter(|(name, _)| *name == name.to_uppercase())?;
        // `${{ secrets.KEY }}` becomes `${secrets_KEY}`.
        let value = match value.strip_prefix("${{ ") {
            Some(rest) => format!("${{{}", rest.replace('.', "_").replace(" }}", "}")),
            None => value.to_owned(),
        };
        Some(format!("export {name}=\"{value}\"\n"))
    };
    lines.map(str::trim).filter_map(convert).collect()
}
