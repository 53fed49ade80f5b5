//! Dockerfiles and `.dockerignore` files.

use dockerfile::{Command, Glob, Ignore, Inputs, Mount, Plan, Settings};

/// Reads the bytes as `.dockerignore` and as a Dockerfile, and does all that a build does without I/O.
pub fn dockerfile(bytes: &[u8]) {
    if let Ok(ignore) = Ignore::parse(bytes) {
        ignore.excludes("src/ä/main.rs");
        ignore.may_include_below("src");
    }
    let inputs = Inputs {
        args: &[("GIVEN".into(), "a/ä.b".into())].into(),
        target: None,
        architecture: "amd64",
        contexts: &["named"],
    };
    let parsed = dockerfile::parse(&dockerfile::decode(bytes));
    let Ok(plan) = parsed.and_then(|file| Plan::new(file, inputs)) else {
        return;
    };
    // The builder would wait forever for a stage that isn't earlier.
    assert_eq!(plan.needed.last(), Some(&plan.target));
    for source in plan.sources(None) {
        let _ = Glob::new(&source).map(|glob| glob.matches(&source));
    }
    for stage in &plan.stages {
        let mut settings = Settings::new(Default::default(), plan.globals.escape);
        settings.args.clone_from(inputs.args);
        for instruction in &stage.instructions {
            execute(&instruction.command, &mut settings);
        }
        let _ = dockerfile::parse(&settings.start_stage().join("\n"));
    }
}

fn execute(command: &Command, settings: &mut Settings) {
    let scope = settings.scope();
    match command {
        Command::Set(setting) => drop(settings.apply(setting)),
        Command::Run(run) => {
            for text in &run.mounts {
                let _ = scope.word(text).and_then(|text| Mount::parse(&text));
            }
        }
        Command::Transfer(transfer) => {
            let _ = transfer
                .chmod
                .as_deref()
                .map(|text| dockerfile::parse_mode(text, 0o644, false));
            for heredoc in &transfer.heredocs {
                let _ = scope.heredoc(&heredoc.content);
            }
        }
        Command::From { .. } | Command::Arg(_) => {}
    }
}
