//! Certificates, redirects, proxies and quotas on the way to a registry.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use images::{Auth, Digest, PullOptions, Store, no_progress};

use crate::support::registry::*;
use crate::support::*;

type Heads = Arc<Mutex<Vec<String>>>;

/// Starts a scripted server that records the heads of its requests.
async fn recording(
    answer: impl Fn(&str) -> Answer + Send + Sync + 'static,
) -> (String, Heads, Scripted) {
    let heads = Heads::default();
    let kept = heads.clone();
    let (host, server) = scripted(move |head| {
        kept.lock().unwrap().push(head.to_owned());
        answer(head)
    })
    .await;
    (host, heads, server)
}

fn redirect(to: &str) -> Answer {
    Answer::new(&format!("307 Temporary Redirect\r\nlocation: {to}"), b"")
}

fn path(head: &str) -> &str {
    head.split(' ').nth(1).unwrap()
}

async fn pull(host: &str, auth: &Auth) -> images::Result<Digest> {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    let (name, options) = (reference(&format!("{host}/app:1")), PullOptions::default());
    Ok(store.pull(&name, auth, &options, &no_progress()).await?.id)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cdn_gets_no_credentials_after_any_number_of_redirects() {
    let (image, served) = (image("x"), image("x"));
    let (cdn, heads, _cdn) = recording(move |head| match path(head).strip_prefix("/edge") {
        None => redirect(&format!("/edge{}", path(head))),
        Some(path) => {
            let blob = served
                .blobs()
                .into_values()
                .find(|blob| path.ends_with(&Digest::of(blob).hex()));
            Answer::new("200 OK", blob.as_ref().unwrap_or(&served.manifest))
        }
    })
    .await;
    // The registry redirects to itself first, and demands the credentials there too.
    let (host, _server) = scripted(move |head| match path(head).strip_prefix("/moved") {
        _ if !head.contains("authorization: bearer secret") => Answer::new("401 Unauthorized", b""),
        None => redirect(&format!("/moved{}", path(head))),
        Some(path) => redirect(&format!("http://{cdn}{path}")),
    })
    .await;
    let pulled = pull(&host, &Auth::Bearer("secret".to_owned())).await;
    assert_eq!(pulled.unwrap(), image.id());
    let heads = heads.lock().unwrap().concat();
    assert!(
        heads.contains("/edge/") && !heads.contains("secret"),
        "{heads}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_server_cannot_redirect_credentials_to_another() {
    let (other, heads, _other) = recording(|head| redirect(path(head))).await;
    let (realm, _realm) = scripted(move |_| redirect(&format!("http://{other}/token"))).await;
    let demand = format!("401 Unauthorized\r\nwww-authenticate: Bearer realm=\"http://{realm}/\"");
    let (host, _server) = scripted(move |_| Answer::new(&demand, b"")).await;

    let error = pull(&host, &Auth::Refresh("secret".to_owned())).await;
    let error = error.unwrap_err().full();
    assert!(error.contains("redirects the credentials"), "{error}");
    assert!(heads.lock().unwrap().is_empty());

    let (username, password) = ("me".to_owned(), "secret".to_owned());
    let error = pull(&host, &Auth::Basic { username, password }).await;
    let error = error.unwrap_err().full();
    assert!(error.contains("redirects in a loop"), "{error}");
    assert!(!heads.lock().unwrap().concat().contains("authorization"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_download_of_a_manifest_is_repeated() {
    let requests = AtomicUsize::new(0);
    let (host, heads, _server) =
        recording(move |_| match requests.fetch_add(1, Ordering::Relaxed) {
            0 | 1 => Answer::new("429 Too Many Requests", b""),
            _ => Answer::new(
                "400 Bad Request",
                br#"{"errors": [{"message": "last word"}]}"#,
            ),
        })
        .await;
    let error = pull(&host, &Auth::Anonymous).await.unwrap_err().full();
    assert!(error.contains("last word"), "{error}");
    let heads = heads.lock().unwrap();
    let methods: Vec<_> = heads
        .iter()
        .filter_map(|head| head.split(' ').next())
        .collect();
    assert_eq!(methods, ["head", "get", "get"]);
}

/// Runs itself in another process, whose environment names the proxy.
#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_by_a_proxy_names_it() {
    const PROXY: &str = "TEST_PROXY";
    if let Ok(proxy) = std::env::var(PROXY) {
        let error = pull("registry.invalid", &Auth::Anonymous).await;
        let error = error.unwrap_err().full();
        assert!(
            error.contains(&format!("proxy {proxy}, which HTTPS_PROXY")),
            "{error}"
        );
        assert!(!error.contains("hunter2"), "{error}");
        return;
    }
    let (proxy, heads, _server) = recording(|_| Answer::new("403 Forbidden", b"")).await;
    let output = tokio::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "connections::a_refusal_by_a_proxy_names_it"])
        .env_remove("NO_PROXY")
        .env_remove("no_proxy")
        .env("HTTPS_PROXY", format!("http://me:hunter2@{proxy}"))
        .env(PROXY, &proxy)
        .output()
        .await
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let heads = heads.lock().unwrap().concat();
    assert!(heads.starts_with("connect registry.invalid:443"), "{heads}");
}

/// Makes `NAME.crt` and `NAME.key` for 127.0.0.1.
fn openssl(dir: &Path, name: &str, curve: &str, extra: &str) {
    let args = format!(
        "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:{curve} -subj /CN={name} -keyout {name}.key \
         -out {name}.crt -addext subjectAltName=IP:127.0.0.1 {extra}"
    );
    let output = Command::new("openssl")
        .args(args.split_whitespace())
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_in_certs_d_are_trusted_or_refused_in_words() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    openssl(dir, "own", "P-256", "");
    openssl(dir, "ca", "P-521", "");
    let issued = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE";
    openssl(dir, "issued", "P-256", issued);
    for (server, cases) in [
        ("own", &[("own", None), ("ca", Some("self-signed"))][..]),
        ("issued", &[("issued", None), ("ca", Some("P-521"))]),
        ("ca", &[("ca", Some("P-521"))]),
    ] {
        let [cert, key] = ["crt", "key"].map(|end| dir.join(format!("{server}.{end}")));
        let registry = Registry::start(&dir.join(server), "", Some((&cert, &key))).await;
        let folder = dir.join("certs.d").join(&registry.host);
        fs::create_dir_all(&folder).unwrap();
        let options = PullOptions {
            certs_dirs: vec![dir.join("certs.d")],
            ..PullOptions::default()
        };
        for (trusted, refusal) in cases {
            fs::copy(dir.join(format!("{trusted}.crt")), folder.join("ca.crt")).unwrap();
            match (
                images::login(&registry.host, &Auth::Anonymous, &options).await,
                refusal,
            ) {
                (Ok(()), None) => {}
                (Err(error), Some(text)) if error.full().contains(text) => {}
                (result, _) => panic!("{server} with {trusted}: {result:?}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_certificate_is_presented() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    openssl(dir, "server", "P-256", "");
    openssl(dir, "client", "P-256", "");
    let file = |name: &str| dir.join(name);
    let demand = format!("    clientcas: [{}]\n", file("client.crt").display());
    let (cert, key) = (file("server.crt"), file("server.key"));
    let registry = Registry::start(&file("registry"), &demand, Some((&cert, &key))).await;
    let folder = dir.join(&registry.host);
    fs::create_dir(&folder).unwrap();
    let mut options = PullOptions {
        certs_dirs: vec![dir.to_owned()],
        ca_file: Some(cert),
        ..PullOptions::default()
    };
    let (host, auth) = (&registry.host, &Auth::Anonymous);
    images::login(host, auth, &options).await.unwrap_err();
    fs::copy(file("client.crt"), folder.join("client.cert")).unwrap();
    fs::copy(file("client.key"), folder.join("client.key")).unwrap();
    images::login(host, auth, &options).await.unwrap();
    (options.ca_file, options.insecure_registries) = (None, vec![host.clone()]);
    images::login(host, auth, &options).await.unwrap();
}
