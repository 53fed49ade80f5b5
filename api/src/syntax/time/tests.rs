use super::*;
use proptest::prelude::*;

/// A user in Berlin, on Friday at 16:00.
fn context() -> Context {
    Context {
        now: "2026-01-02T15:00:00Z".parse().unwrap(),
        zone: Some(TimeZone::get("Europe/Berlin").unwrap()),
        later_today: LaterToday::Refused,
    }
}

fn moment(text: &str) -> String {
    parse(text, &context()).unwrap().to_string()
}

fn refusal(text: &str) -> String {
    parse(text, &context()).expect_err(text).to_string()
}

#[test]
fn times_are_read_as_programs_print_them() {
    for text in [
        // PostgreSQL
        "2026-01-02 13:32:10 UTC [4711]",
        "2026-01-02 08:32:10 EST",
        "2026-01-02 10:32:10 -03",
        "2026-01-02 19:02:10+05:30",
        // nginx
        "[02/Jan/2026:15:32:10 +0200]",
        "2026/01/02 14:32:10",
        // systemd
        "Jan 02 14:32:10",
        "Fri 2026-01-02 14:32:10 CET;",
        "2026-01-02T15:32:10+0200",
        "@1767360730",
        // date
        "Fri Jan  2 22:32:10 JST 2026",
        "Fri 02 Jan 2026 01:32:10 PM UTC",
        "Fri, 02 Jan 2026 13:32:10 +0000",
        "1767360730",
        // git log
        "Fri Jan 2 05:32:10 2026 -0800",
        "2026-01-02 05:32:10 -0800",
        // Go
        "2026-01-02 21:32:10 +0800 CST",
        // clusterctl and the dashboard
        "2026-01-02T13:32:10Z (1 hour ago)",
        "20260102-133210",
        "20260102T133210Z",
        "1767360730000",
        "Jan 2, 2026, 2:32:10\u{202f}PM",
        "02.01.2026, 14:32:10",
    ] {
        assert_eq!(moment(text), "2026-01-02T13:32:10Z", "{text}");
    }
}

#[test]
fn times_are_read_as_people_type_them() {
    for (text, expected) in [
        ("14:32:10.123", "2026-01-02T13:32:10.123Z"),
        ("14:32:10,5 UTC", "2026-01-02T14:32:10.5Z"),
        ("9:05", "2026-01-02T08:05:00Z"),
        ("12:30am", "2026-01-01T23:30:00Z"),
        ("today", "2026-01-01T23:00:00Z"),
        ("Yesterday at 5pm", "2026-01-01T16:00:00Z"),
        ("wednesday noon", "2025-12-31T11:00:00Z"),
        ("Dec 31 23:00", "2025-12-31T22:00:00Z"),
        ("12/31/2025", "2025-12-30T23:00:00Z"),
        ("2026-01-02", "2026-01-01T23:00:00Z"),
        ("2026-01-02 03:04", "2026-01-02T02:04:00Z"),
        ("now", "2026-01-02T15:00:00Z"),
        ("1h30m", "2026-01-02T13:30:00Z"),
        ("10 minutes ago", "2026-01-02T14:50:00Z"),
        ("an hour ago", "2026-01-02T14:00:00Z"),
        ("2 days ago", "2025-12-31T15:00:00Z"),
    ] {
        assert_eq!(moment(text), expected, "{text}");
    }
}

#[test]
fn no_zone_is_ignored() {
    for text in [
        "08:00-05:00",
        "8:00 UTC-5",
        "13:00Z",
        "16:00 EEST",
        "08:00 America/New_York",
        "2026-01-02T08:00[America/New_York]",
        // It is Saturday there.
        "yesterday 22:00 +0900",
    ] {
        assert_eq!(moment(text), "2026-01-02T13:00:00Z", "{text}");
    }
    assert!(refusal("10:00 XYZ").contains("\"XYZ\" is no known time zone"));
    assert!(refusal("10:00 +0100 UTC").contains("two different zones"));
    let without_zone = Context {
        zone: None,
        ..context()
    };
    assert!(parse("10:00", &without_zone).is_err());
    assert!(parse("10:00 CET", &without_zone).is_ok());
}

#[test]
fn an_ambiguous_time_is_refused_with_its_readings() {
    for (text, readings) in [
        (
            "2025-10-26 02:30",
            ["2025-10-26T02:30:00+02:00", "2025-10-26T02:30:00+01:00"],
        ),
        (
            "2025-03-30 02:30",
            ["2025-03-30T02:30:00+02:00", "2025-03-30T02:30:00+01:00"],
        ),
        (
            "2025-07-02 14:32 CET",
            ["2025-07-02T14:32:00+02:00", "2025-07-02T14:32:00+01:00"],
        ),
        (
            "2026-01-01 10:00 CST",
            ["2026-01-01T10:00:00+08:00", "2026-01-01T10:00:00-06:00"],
        ),
        (
            "01/02/2025",
            ["2025-01-02T00:00:00+01:00", "2025-02-01T00:00:00+01:00"],
        ),
    ] {
        let refusal = refusal(text);
        for reading in readings {
            assert!(
                refusal.contains(&format!("{reading} ({})", moment(reading))),
                "{refusal}"
            );
        }
    }
    assert_eq!(moment("2025-10-26 02:30 CEST"), "2025-10-26T00:30:00Z");
    assert_eq!(moment("2025-10-26 02:30 CET"), "2025-10-26T01:30:00Z");
}

#[test]
fn a_restore_takes_yesterday_only_by_name() {
    assert!(refusal("16:01:00.5").contains("--at 'yesterday 16:01:00.5'"));
    let for_logs = Context {
        later_today: LaterToday::Yesterday,
        ..context()
    };
    assert_eq!(
        parse("16:01", &for_logs).unwrap().to_string(),
        moment("yesterday 16:01")
    );
}

#[test]
fn a_text_with_a_wrong_or_spare_part_is_refused() {
    for text in [
        "",
        "10",
        "UTC",
        "tomorrow",
        "25:00:00",
        "14:32:100",
        "13:00pm",
        "14.32",
        "-10m",
        "10:00 11:00",
        "10:00 2026",
        "2026-02-30 10:00",
        "Mon 2026-01-02",
        "yesterday 2026-01-02",
        "1d 10:00:00",
        "01/02/26",
    ] {
        assert!(refusal(text).starts_with("invalid time"), "{text}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_text_is_read_or_refused_by_name(text in "([0-9]{1,4}|[-+:./ @Tİ]|jan|pm|fri|ago){0,12}") {
        if let Err(refusal) = parse(&text, &context()) {
            prop_assert!(refusal.contains(text.trim()));
        }
    }
}
