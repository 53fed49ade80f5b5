//! Pulls for tasks from a registry on the loopback that has no images.

use crate::{Error, Fetcher};
use api::model::{ContainerSpec, PullPolicy, TaskId};
use images::{Auth, PullOptions, Store, no_progress};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Answers each request with 404, and counts those with GET.
async fn serve(listener: TcpListener, gets: Arc<AtomicUsize>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut head = [0; 4096];
        if stream.read(&mut head).await.is_ok() && head.starts_with(b"GET ") {
            gets.fetch_add(1, Ordering::Relaxed);
        }
        let answer = b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
        let _ = stream.write_all(answer).await;
    }
}

#[tokio::test]
async fn tasks_pause_after_a_failed_pull_and_users_do_not() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let name = format!("{}/app:1", listener.local_addr().unwrap());
    let gets = Arc::<AtomicUsize>::default();
    tokio::spawn(serve(listener, gets.clone()));
    let count = || gets.load(Ordering::Relaxed);
    for pull_policy in [PullPolicy::Missing, PullPolicy::Always] {
        let temp = tempfile::tempdir().unwrap();
        let fetcher = Fetcher::new(Store::open(temp.path()).unwrap(), PullOptions::default());
        let spec = ContainerSpec {
            image: name.clone(),
            pull_policy,
            ..ContainerSpec::default()
        };
        // On a busy machine, the first pauses may end between two tasks.
        let mut is_paused = false;
        for _ in 0..5 {
            let before = count();
            let error = fetcher.for_task(&spec, TaskId(1)).await.unwrap_err();
            assert!(error.to_string().contains("has no image"), "{error}");
            is_paused |= matches!(error, Error::Paused(_)) && count() == before;
        }
        assert!(is_paused, "{pull_policy:?}");

        let (before, auth, progress) = (count(), Auth::Anonymous, no_progress());
        fetcher.get(&name, &auth, &progress).await.unwrap_err();
        let reference = name.parse().unwrap();
        let pulled = fetcher.pull(&reference, &auth, fetcher.options(), &progress);
        assert!(pulled.await.is_err());
        assert_eq!(count(), before + 2);
    }
}
