//! Pulls from registries that send wrong data.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::registry::*;
use crate::support::*;
use images::{Auth, Digest, Phase, ProgressFn, PullOptions, Store, no_progress};

async fn pull(store: &Store, name: &str, auth: &Auth) -> images::Result<images::ImageInfo> {
    store
        .pull(
            &reference(name),
            auth,
            &PullOptions::default(),
            &no_progress(),
        )
        .await
}

/// Starts a registry for the image whose answers pass through `change`.
async fn changed_registry(
    image: &TestImage,
    change: impl Fn(&str, Answer) -> Answer + Send + Sync + 'static,
) -> (String, Scripted) {
    let image = image.clone();
    scripted(move |head| {
        let path = head.split(' ').nth(1).unwrap_or_default();
        let blobs = image.blobs();
        let found = path
            .rsplit("sha256:")
            .next()
            .and_then(|hex| blobs.get(&format!("blobs/sha256/{hex}")));
        let unchanged = match found {
            Some(blob) => Answer::new("200 OK", blob),
            None if path.contains("/manifests/") => Answer::new("200 OK", &image.manifest),
            None if path.ends_with("/v2/") => Answer::new("200 OK", b"{}"),
            None => Answer::new("404 Not Found", b"{}"),
        };
        change(path, unchanged)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_data_from_a_registry_is_refused() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("images");
    // Opened for each case, because a store remembers the correct documents that it has received.
    let store = || Store::open(&dir).unwrap();
    let image = image("x");
    let blob = |n: usize| Digest::of(&image.layers[n].1).hex();
    let (first, second, config) = (blob(0), blob(1), image.id().hex());
    type Change = Box<dyn Fn(&str, Answer) -> Answer + Send + Sync>;
    let on = |part: &str, change: fn(Answer) -> Answer| -> Change {
        let part = part.to_owned();
        Box::new(move |path, answer| {
            if path.contains(&part) {
                change(answer)
            } else {
                answer
            }
        })
    };
    let cases: Vec<(&str, Change, &[&str])> = vec![
        (
            "another layer",
            on(&second, |mut a| {
                a.body[20] ^= 1;
                a
            }),
            &["layer sha256:", "wrong digest"],
        ),
        (
            "another config",
            on(&config, |mut a| {
                a.body[20] ^= 1;
                a
            }),
            &["config sha256:", "wrong digest"],
        ),
        (
            "a layer cut off",
            on(&first, |mut a| {
                a.body.truncate(100);
                a
            }),
            &["cannot reach registry"],
        ),
        (
            "a layer too short",
            on(&first, |a| Answer::new("200 OK", &a.body[..100])),
            &["layer sha256:", "wrong digest"],
        ),
        (
            "an endless layer",
            on(&first, |a| Answer {
                head: "HTTP/1.1 200 OK".to_owned(),
                endless: true,
                body: a.body,
            }),
            &["layer sha256:", "too large"],
        ),
        (
            "an endless config",
            on(&config, |a| Answer {
                head: "HTTP/1.1 200 OK".to_owned(),
                endless: true,
                body: a.body,
            }),
            &["config sha256:", "too large"],
        ),
        (
            "an endless manifest",
            on("/manifests/", |_| Answer {
                head: "HTTP/1.1 200 OK".to_owned(),
                endless: true,
                body: vec![b' '; 4096],
            }),
            &["manifest", "too large", "4194304"],
        ),
        (
            "a manifest of another digest",
            on("/manifests/", |a| Answer {
                head: format!(
                    "{}\r\ndocker-content-digest: {}",
                    a.head,
                    Digest::of(b"other")
                ),
                ..a
            }),
            &["manifest", "wrong digest"],
        ),
        (
            "a missing layer",
            on(&second, |_| Answer::new("404 Not Found", b"{}")),
            &["has no image"],
        ),
        (
            "an old manifest",
            on("/manifests/", |_| {
                Answer::new("200 OK", b"{\"schemaVersion\":1}")
            }),
            &["manifest.v1"],
        ),
        (
            "a web page",
            on("/manifests/", |_| Answer::new("200 OK", b"<html>")),
            &["invalid content"],
        ),
        (
            "an error",
            on("/manifests/", |_| {
                Answer::new("503 Service Unavailable", b"later")
            }),
            &["503", "later"],
        ),
        (
            "an endless error",
            on("/manifests/", |_| Answer {
                head: "HTTP/1.1 500 Oops".to_owned(),
                endless: true,
                body: vec![b'e'; 4096],
            }),
            &["500"],
        ),
    ];
    for (what, change, texts) in cases {
        let (host, _server) = changed_registry(&image, change).await;
        let error = pull(&store(), &format!("{host}/app:1"), &Auth::Anonymous)
            .await
            .unwrap_err()
            .full();
        for text in texts.iter().chain(&[host.as_str()]) {
            assert!(error.contains(text), "{what}: `{text}` is not in `{error}`");
        }
        assert_eq!(file_counts(&dir), (0, 0, 0), "{what}");
    }
    // The unchanged registry works, so the errors above come from the changes.
    let (host, _server) = changed_registry(&image, |_, answer| answer).await;
    pull(&store(), &format!("{host}/app:1"), &Auth::Anonymous)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_pull_leaves_nothing() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("images");
    let store = Store::open(&dir).unwrap();
    let image = image("x");
    let last = Digest::of(&image.layers[2].1).hex();
    // The last layer never arrives completely.
    let (host, _server) = changed_registry(&image, move |path, mut answer| {
        if path.contains(&last) {
            answer.head = answer.head.replace("content-length: ", "content-length: 9");
        }
        answer
    })
    .await;
    let seen = Arc::new(tokio::sync::Notify::new());
    let notify = seen.clone();
    let progress: ProgressFn = Arc::new(move |report| {
        if report.phase == Phase::Done {
            notify.notify_one();
        }
    });
    let name = reference(&format!("{host}/app:1"));
    let options = PullOptions::default();
    let auth = Auth::Anonymous;
    let pulling = store.pull(&name, &auth, &options, &progress);
    tokio::select! {
        result = pulling => assert!(result.is_err()),
        () = seen.notified() => {}
    }
    while file_counts(&dir) != (0, 0, 0) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(store.list().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_download_resumes_and_a_busy_registry_is_asked_again() {
    for has_ranges in [true, false] {
        let temp = tempfile::tempdir().unwrap();
        let store = Store::open(&temp.path().join("images")).unwrap();
        let image = image("x");
        let (served, requests) = (image.clone(), AtomicUsize::new(0));
        let (host, _server) = scripted(move |head| {
            let layer = &served.layers[0].1;
            if !head.contains(&Digest::of(layer).hex()) {
                let blobs = served.blobs();
                let blob = blobs
                    .values()
                    .find(|blob| head.contains(&Digest::of(blob).hex()));
                return Answer::new("200 OK", blob.unwrap_or(&served.manifest));
            }
            match requests.fetch_add(1, Ordering::Relaxed) {
                0 => Answer {
                    body: layer[..100].to_vec(),
                    ..Answer::new("200 OK", layer)
                },
                1 => Answer::new("429 Too Many Requests\r\nretry-after: 0", b""),
                _ if !head.contains("range: bytes=100-") => Answer::new("400 Bad Request", b""),
                _ if has_ranges => Answer::new("206 Partial Content", &layer[100..]),
                _ => Answer::new("200 OK", layer),
            }
        })
        .await;
        let pulled = pull(&store, &format!("{host}/app:1"), &Auth::Anonymous).await;
        assert_eq!(pulled.unwrap().id, image.id());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_registry_supplies_what_its_mirror_lacks() {
    let image = image("x");
    let without = |part: &'static str| {
        changed_registry(&image, move |path, answer| {
            let is_layer = part == "layers" && !answer.body.starts_with(b"{");
            if is_layer || path.contains(part) {
                Answer::new("404 Not Found", b"")
            } else {
                answer
            }
        })
    };
    for (mirror_lacks, registry_lacks) in [
        ("nothing", "/v2/"),
        ("/v2/", "nothing"),
        ("layers", "/manifests/"),
    ] {
        let temp = tempfile::tempdir().unwrap();
        let store = Store::open(&temp.path().join("images")).unwrap();
        let ((mirror, _mirror), (host, _server)) =
            (without(mirror_lacks).await, without(registry_lacks).await);
        let options = PullOptions {
            mirrors: vec![format!("{host}=http://{mirror}").parse().unwrap()],
            ..PullOptions::default()
        };
        let name = reference(&format!("{host}/app:1"));
        let pulled = store
            .pull(&name, &Auth::Anonymous, &options, &no_progress())
            .await;
        assert_eq!(pulled.unwrap().references, [name], "{mirror_lacks}");
    }
}

#[tokio::test]
async fn a_node_cannot_send_another_image_than_the_requested_one() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(&temp.path().join("images")).unwrap();
    let (wanted, other) = (image("x"), image("y"));
    for config in [&other.config, &wanted.config] {
        let received = store
            .receive(
                wanted.id(),
                other.manifest.clone(),
                config.clone(),
                &[],
                &no_progress(),
            )
            .await;
        let error = received.unwrap_err().to_string();
        assert!(
            error.contains("wrong digest") && error.contains(&other.id().hex()),
            "{error}"
        );
    }
}
