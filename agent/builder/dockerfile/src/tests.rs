use super::*;
use serde_json::json;

fn plan(text: &str, target: Option<&str>) -> Result<Plan, Error> {
    let args = [("BASE".into(), "b".into())].into();
    let inputs = Inputs {
        args: &args,
        target,
        architecture: "amd64",
        contexts: &["given"],
    };
    Plan::new(parse(text)?, inputs)
}

/// Returns the image's settings after some instructions.
fn config(changes: &[&str]) -> Result<serde_json::Value, Error> {
    let mut file = json!({});
    apply_changes(&mut file, changes)?;
    Ok(file["config"].take())
}

#[test]
fn lines_and_heredocs_become_the_text_for_the_shell() {
    for (text, expected) in [
        (
            "\u{feff}run a \\ \r\n  # comment\r\n\r\n b # c\r\n",
            "a  b # c",
        ),
        ("# syntax=x\n# escape=`\nRUN a\\ `\nb", "a\\ b"),
        ("RUN <<-EOF\n\ta\n\t# b\n\tEOF", "a\n# b\n"),
        ("RUN cat << 'A' >f\n$x\nA", "cat << 'A' >f\n$x\nA"),
        (
            "RUN echo '<<A' $((1 << 2)) <<<b",
            "echo '<<A' $((1 << 2)) <<<b",
        ),
        ("RUN [ -f a ]", "[ -f a ]"),
        ("RUN", ""),
        ("RUN --network=\"none\" --security='sandbox' -- --a", "--a"),
    ] {
        let file = parse(&decode(text.as_bytes())).unwrap();
        let Command::Run(run) = &file.instructions[0].command else {
            panic!("{text}")
        };
        assert_eq!(run.command, CommandLine::Shell(expected.into()));
    }
    assert_eq!(decode(b"\xff\xfea\0\r\0\n\0"), "a\n");
}

#[test]
fn errors_name_line_and_cause() {
    for (text, expected) in [
        ("# nothing", "no FROM"),
        ("RUN a", "line 1: only ARG"),
        ("FROM a\n\nRUNN b", "line 3: unknown instruction RUNN"),
        ("FROM a\nCOPY b", "    2 | COPY b"),
        ("FROM a\nRUN --security=insecure b", "option --security"),
        ("FROM a\nRUN <<EOF\nb", "only EOF"),
        ("FROM a\nENV A=b c", "in quotes"),
        ("FROM a\nHEALTHCHECK --interval=5 CMD a", "such as 30s"),
        ("FROM $NONE", "name is empty"),
        ("FROM a AS b\nCOPY --from=b c d", "defined before"),
        ("FROM a\nCMD [\"a\", 1]", "only strings"),
        ("FROM a\nRUN [null]", "only strings"),
        ("FROM a\nVOLUME [[\"/a\"]]", "only strings"),
        ("FROM a\nCOPY --link=maybe a b", "true or false"),
        ("FROM a\nHEALTHCHECK --timeout=5us CMD a", "at least 1ms"),
        ("FROM a\nARG =b", "no name"),
    ] {
        let error = plan(text, None).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn variables_expand_as_in_a_shell() {
    let variables = [
        ("A".into(), "x/y.tar.gz".into()),
        ("E".into(), String::new()),
    ]
    .into();
    let scope = Scope {
        variables,
        escape: '\\',
    };
    for (text, expected) in [
        (r#"$A'$A'"\$A \n"\ $"#, r"x/y.tar.gz$A$A \n $"),
        ("${E:-a}${E-b}${N-${N:-c}}${A:+d}${E:+e}", "acd"),
        ("${A#*.} ${A##*.} ${A%.*} ${A%%.*}", "tar.gz gz x/y.tar x/y"),
        ("x$1y$12_", "xy_"),
        ("${A/./-} ${A//./}", "x/y-tar.gz x/ytargz"),
    ] {
        assert_eq!(scope.word(text).unwrap(), expected);
    }
    assert_eq!(scope.heredoc(r#"'$E' "\$A" \n"#).unwrap(), r#"'' "$A" \n"#);
    for text in ["'a", "${A", "${N:?}", "${A:0:2}", &"${A:-".repeat(100_000)] {
        assert!(scope.word(text).is_err());
    }
}

#[test]
fn only_the_stages_of_the_target_are_needed() {
    let text = "ARG BASE=a\nFROM x AS a\nFROM x AS b\nFROM x\nFROM x AS d\n\
                FROM $BASE\nCOPY --from=2 a b\nRUN --mount=from=D,target=/d c";
    assert_eq!(plan(text, None).unwrap().needed, [1, 2, 3, 4].into());
    assert_eq!(plan(text, Some("a")).unwrap().needed, [0].into());
    assert!(plan(text, Some("z")).is_err());
}

#[test]
fn changes_edit_the_config() {
    let mut file =
        json!({"config": {"Env": ["A=1"], "Cmd": ["sh"], "WorkingDir": "/a", "Labels": 7}});
    let changes = [
        "ENV A=2 B=\"$A b\"",
        "LABEL old form $A",
        "WORKDIR b/../c",
        "EXPOSE 80 53-54/UDP",
        "ENTRYPOINT run $A",
        "HEALTHCHECK --interval=1m30s CMD [\"ok\"]",
    ];
    apply_changes(&mut file, &changes).unwrap();
    let expected = json!({
        "Env": ["A=2", "B=1 b"],
        "Labels": {"old": "form 2"},
        "WorkingDir": "/a/c",
        "ExposedPorts": {"80/tcp": {}, "53/udp": {}, "54/udp": {}},
        "Entrypoint": ["/bin/sh", "-c", "run $A"],
        "Cmd": null,
        "Healthcheck": {"Test": ["CMD", "ok"], "Interval": 90_000_000_000_u64},
    });
    assert_eq!(file["config"], expected);
    assert!(apply_changes(&mut file, &["RUN a"]).is_err());
}

#[test]
fn the_last_matching_rule_of_dockerignore_decides() {
    let ignore = Ignore::parse(
        b"\xef\xbb\xbf*.md\r\n#a\r\n!README.md\n/out/ \n!out/keep\n**/*.py[co]\nt?p\n",
    )
    .unwrap();
    for path in ["ä.md", "out", "out/a/b", "a.pyc", "a/b/c.pyo", "tmp/a"] {
        assert!(ignore.excludes(path), "{path}");
    }
    for path in [
        "README.md",
        "a/b.md",
        "#a",
        "outer",
        "out/keep/a",
        "a.py",
        "t/p",
    ] {
        assert!(!ignore.excludes(path), "{path}");
    }
    assert!(ignore.may_include_below("out") && !ignore.may_include_below("tmp"));
    assert!(Ignore::parse(b"[a").is_err());
}

#[test]
fn mounts_and_modes_have_dockers_defaults() {
    assert_eq!(
        Mount::parse("type=secret,id=a").unwrap().target,
        "/run/secrets/a"
    );
    assert!(Mount::parse("target=/a").unwrap().read_only);
    assert!(!Mount::parse("type=cache,target=/a").unwrap().read_only);
    assert_eq!(Mount::parse("type=ssh").unwrap().id, "default");
    let cache = Mount::parse("type=Cache,target=/c,sharing=Locked,ro=1").unwrap();
    assert!(cache.locked && cache.read_only);
    assert_eq!(parse_mode("+x", 0o644, false), Ok(0o755));
    assert_eq!(parse_mode("u=rwX,go=rX", 0o666, false), Ok(0o644));
    assert!(parse_mode("999", 0, false).is_err());
}

#[test]
fn a_name_means_the_last_earlier_stage() {
    let text =
        "FROM x AS b\nFROM x AS b\nFROM b AS b\nCOPY --from=\"b\" a b\nFROM x\nCOPY --from=b a b";
    assert_eq!(plan(text, None).unwrap().needed, [1, 2, 3].into());
    assert_eq!(plan(text, Some("b")).unwrap().target, 2);
}

#[test]
fn a_named_context_replaces_its_stage() {
    let plan = plan("FROM x AS a\nFROM a AS given\nRUN b\nFROM given", None).unwrap();
    assert_eq!(plan.needed, [1, 2].into());
    assert_eq!(plan.stages[1].base, Origin::Image("given".into()));
    assert_eq!(plan.stages[1].instructions, []);
}

#[test]
fn targetstage_is_the_name_of_the_target() {
    for (text, target, expected) in [
        ("FROM x AS a\nFROM x", None, "default"),
        ("FROM x AS a\nFROM x AS b", None, "b"),
        ("FROM x AS a\nFROM x AS b", Some("a"), "a"),
    ] {
        let globals = plan(text, target).unwrap().globals;
        assert_eq!(globals.variables["TARGETSTAGE"], expected);
    }
}

#[test]
fn sources_are_the_literal_paths_of_needed_stages() {
    let text = "FROM x\nCOPY unused /\nFROM x\nCOPY a 'b*' $C /\nADD http://d/e /\nCOPY --from=given f /\n\
                RUN --mount=source=g,target=/g --mount=type=cache,target=/h i";
    let plan = plan(text, None).unwrap();
    assert_eq!(plan.sources(None), ["a", "b*", "g"]);
    assert_eq!(plan.sources(Some("given")), ["f"]);
}

#[test]
fn unusual_spellings_are_accepted() {
    let changes = [
        "HEALTHCHECK --interval='5s' --retries=\"3\" CMD true",
        "ENTRYPOINT",
        "CMD",
        "EXPOSE 9/",
        "STOPSIGNAL sigrtmin+3",
    ];
    let expected = json!({
        "Healthcheck": {"Test": ["CMD-SHELL", "true"], "Interval": 5_000_000_000_u64, "Retries": 3},
        "Entrypoint": ["/bin/sh", "-c", ""],
        "Cmd": ["/bin/sh", "-c", ""],
        "ExposedPorts": {"9/tcp": {}},
        "StopSignal": "sigrtmin+3",
    });
    assert_eq!(config(&changes).unwrap(), expected);
    assert!(parse("ADD --keep-git-dir=false --link=true a.txt /").is_ok());
}

#[test]
fn a_stop_signal_must_exist() {
    for signal in ["9", "TERM", "SIGWINCH", "SEGV", "STKFLT"] {
        assert!(
            config(&[&format!("STOPSIGNAL {signal}")]).is_ok(),
            "{signal}"
        );
    }
    for signal in ["NOPE", "0", "SIG", "SIG9", "RTMIN+31"] {
        let error = config(&[&format!("STOPSIGNAL {signal}")]).unwrap_err();
        assert!(error.to_string().starts_with("line 1: invalid signal"));
    }
}
