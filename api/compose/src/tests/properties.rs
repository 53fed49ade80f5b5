//! Property tests: every input is accepted or refused, without a panic.

use super::*;
use crate::keys::SERVICE;
use proptest::prelude::*;

/// Returns texts that look more like Compose files than random ones do.
fn fragments() -> impl Strategy<Value = String> {
    let words = prop::sample::select(vec![
        "services:",
        "networks:",
        "volumes:",
        "secrets:",
        "configs:",
        "content:",
        "file:",
        "mode:",
        "  web:",
        "    image:",
        " nginx",
        " *a",
        " &a",
        "<<:",
        "    ports:",
        " [",
        "]",
        " {",
        "}",
        ",",
        "\n",
        "\n",
        "\n",
        "      - ",
        " \"8080:80\"",
        " 80",
        " ./a:/b:ro",
        " ${X:-",
        "}",
        "$",
        "    deploy:",
        "      replicas:",
        " 3",
        "x-y:",
        "\"",
        "'",
        " |",
        "\n    ",
        "\n  ",
        ": ",
        "#",
        "\t",
        " ~",
        "    environment:",
        " A=1",
        "    command:",
        " a b",
        "!!str",
        " !x",
        "---\n",
        "é",
        "external:",
        " true",
    ]);
    proptest::collection::vec(words, 0..40).prop_map(|words| words.concat())
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused(text in "\\PC{0,80}") {
        let _ = read_file(&text);
    }

    #[test]
    fn text_like_a_compose_file_is_read_or_refused(text in fragments()) {
        if let Err(errors) = read_file(&text) {
            prop_assert!(!errors.is_empty());
            for error in errors {
                prop_assert!(error.starts_with("stack.yml") && !error.contains('\n'), "{}", error);
            }
        }
    }

    /// An accepted file is also unchanged after its conversion to protobuf and back.
    #[test]
    fn any_value_of_any_key_is_read_or_refused(
        key in prop::sample::select(SERVICE.honoured),
        value in "[a-z0-9:./${}\\[\\]\"', -]{0,24}",
    ) {
        let image = if key == "image" { "x-y" } else { "image" };
        let text = format!("services:\n  web:\n    {image}: a\n    {key}: {value}\n");
        if let Ok((spec, _)) = read_file(&text) {
            let wire = api::proto::StackSpec::from(&spec);
            prop_assert_eq!(StackSpec::try_from(wire), Ok(spec));
        }
    }

    #[test]
    fn a_quoted_value_reaches_the_container_unchanged(value in "[^\\p{C}\u{85}\u{2028}\u{2029}\u{feff}]{0,30}") {
        let quoted = value.replace('\'', "''").replace('$', "$$");
        let (web, _) = taken(&web(&format!("environment: {{A: '{quoted}'}}")));
        prop_assert_eq!(web.spec.template.container.env, [format!("A={value}")]);
    }

    #[test]
    fn numbers_keep_their_spelling(value in "[1-9][0-9]{0,3}(\\.[0-9]{1,3})?") {
        let (web, _) = taken(&web(&format!("environment: {{A: {value}}}")));
        prop_assert_eq!(web.spec.template.container.env, [format!("A={value}")]);
    }
}
