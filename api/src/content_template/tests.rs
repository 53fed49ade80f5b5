use super::*;
use proptest::prelude::*;

fn expanded(text: &str) -> Result<String, String> {
    let labels = [("tier", "front"), ("zone", "a")];
    let context = Context {
        values: TemplateValues {
            service_name: "web",
            task_slot: 2,
            node_hostname: "node1",
            ..TemplateValues::default()
        },
        service_labels: &labels.map(|(key, value)| (key.into(), value.into())).into(),
        env: &["MODE=test".into(), "MODE=live".into()],
        files: &[
            (PayloadKind::Secret, "/run/secrets/key", b"hunter2"),
            (PayloadKind::Config, "/etc/site", b"{{raw}}"),
        ],
    };
    let output = expand(text.as_bytes(), &context).map_err(|error| error.to_string())?;
    Ok(String::from_utf8(output).unwrap())
}

#[test]
fn actions_give_the_same_output_as_in_go() {
    for (text, expected) in [
        ("plain } {", "plain } {"),
        (
            "{{.Service.Name}}.{{ .Task.Slot }}@{{$.Node.Hostname}}",
            "web.2@node1",
        ),
        (
            r#"{{env "MODE"}}{{env "MOD"}} {{secret "key"}} {{config `/etc/site`}}"#,
            "live hunter2 {{raw}}",
        ),
        ("a \n{{- /* }} */ -}}\n b {{-3}}", "ab -3"),
        (r#"{{"}}\n" | printf "%s%d%%%v" "a" 1}}"#, "a1%}}\n"),
        (
            r#"{{if eq .Task.Slot "1"}}a{{else if eq .Task.Slot "3" "2"}}b{{else}}c{{end}}"#,
            "b",
        ),
        (
            r#"{{with env "NONE"}}a{{else}}{{with .Node}}{{.Hostname}}{{end}}{{end}}"#,
            "node1",
        ),
        (
            "{{range $k, $v := .Service.Labels}}{{$k}}={{.}} {{end}}",
            "tier=front zone=a ",
        ),
        (
            r#"{{or (index .Service.Labels "none") "x" (secret "absent")}}"#,
            "x",
        ),
        (
            r#"{{$a := 1}}{{if not false}}{{$a = len "abc"}}{{end}}{{join "-" "a" (print $a)}}"#,
            "a-3",
        ),
    ] {
        assert_eq!(expanded(text).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn errors_have_the_line_and_no_secret() {
    let loops = "{{range $.Service.Labels}}".repeat(30) + &"{{end}}".repeat(30);
    let doubling = r#"{{$a := "ab"}}"#.to_owned() + &"{{$a = print $a $a}}".repeat(40);
    for (text, expected) in [
        (
            "hunter2\n{{upper .}}",
            "line 2 of the template: \"upper\" is not supported",
        ),
        ("{{if true}}hunter2", "has no {{end}}"),
        ("{{end}}", "belongs to no if"),
        ("{{.Node.Nmae}}", ".Node.Nmae does not exist"),
        (r#"{{secret (secret "key")}}"#, "no secret with this target"),
        (
            r#"{{config "/run/secrets/key"}}"#,
            "no config with this target",
        ),
        ("{{eq .Task.Slot 2}}", "wrong number or types"),
        ("{{(1}}", "out of place"),
        (&"{{if 1}}".repeat(99), "nested"),
        (&loops, "computes too much"),
        (&doubling, "the output has more than"),
    ] {
        let error = expanded(text).unwrap_err();
        assert!(
            error.contains(expected) && !error.contains("hunter2"),
            "{text}: {error}"
        );
    }
}

proptest! {
    #[test]
    fn a_template_that_fails_the_check_is_not_expanded(
        text in r#"(\{\{|\}\}|-| |if|else|end|range|\(|\)|\||"|`|\\|\$a|:=|\.|\.Node|len|é|1|/\*|\*/){0,16}"#,
    ) {
        prop_assert!(expanded(&text).is_err() || check(text.as_bytes()).is_ok());
    }
}
