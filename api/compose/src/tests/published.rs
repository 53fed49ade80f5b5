//! Reads files in the manner of those that popular applications publish.

use super::*;

const FILES: [(&str, &str); 18] = [
    ("elastic", include_str!("published/elastic.yml")),
    ("gitlab", include_str!("published/gitlab.yml")),
    (
        "home_assistant",
        include_str!("published/home_assistant.yml"),
    ),
    ("immich", include_str!("published/immich.yml")),
    ("kafka", include_str!("published/kafka.yml")),
    ("mastodon", include_str!("published/mastodon.yml")),
    ("minio", include_str!("published/minio.yml")),
    ("monitoring", include_str!("published/monitoring.yml")),
    ("nextcloud", include_str!("published/nextcloud.yml")),
    ("nfs", include_str!("published/nfs.yml")),
    ("pihole", include_str!("published/pihole.yml")),
    ("portainer", include_str!("published/portainer.yml")),
    ("rabbitmq", include_str!("published/rabbitmq.yml")),
    ("syncthing", include_str!("published/syncthing.yml")),
    ("traefik", include_str!("published/traefik.yml")),
    ("voting", include_str!("published/voting.yml")),
    ("vpn", include_str!("published/vpn.yml")),
    ("wireguard", include_str!("published/wireguard.yml")),
];

#[test]
fn published_files_are_read_with_few_notices() {
    for (name, text) in FILES {
        let (spec, warnings) =
            read_file(text).unwrap_or_else(|errors| panic!("{name}: {errors:#?}"));
        assert!(!spec.services.is_empty());
        // Several services with the same notice count once.
        let mut kinds: Vec<&str> = warnings
            .iter()
            .filter_map(|line| line.splitn(3, ": ").nth(2))
            .collect();
        kinds.sort_unstable();
        kinds.dedup();
        assert!(kinds.len() <= 4, "{name}: {warnings:#?}");
    }
}
