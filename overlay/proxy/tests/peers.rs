//! The proxy beside nginx and Caddy, and behind HAProxy. `tests/setup/deps test-lab` installs them.

use crate::support::*;
use proxy::{Limits, Route};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

/// Parts of paths that applications really use. Without the backtick, which browsers escape and hyper refuses.
const SEGMENTS: &str = "a A.b ~u a;v=1 a,b a:b @a a=b a+b a%20b %25 10%2515 %2F %2f %5C %3F %23 %2E %0D %0A %09 %7F %C3%A4 %E4 %41 \
                        https://a/b / . .. ... .a a. (a) [a] a|b a^b {a} * ! $ ' & ä a\\b \"a\"";
/// Without `"`, `<` and `>`, which browsers escape and hyper refuses.
const QUERIES: &str =
    "? ?? ?a ?a=1&a=2 ?a=%zz ?a[]=1 ?a={b:1} ?a=/../b ?a=b|c ?a=%00 ?a;b ?a=ä ?a=b+c ?a=^`\\";
const METHODS: &str =
    "GET HEAD POST PUT PATCH DELETE OPTIONS PROPFIND MKCALENDAR REPORT PURGE QUERY VERSION-CONTROL";
const REQUEST_LINES: [&str; 16] = [
    "Authorization: Bearer a b",
    "SOAPAction: \"a#b\"",
    "X-Empty: ",
    "X-Text: ä",
    "X-Tab: a\tb",
    "X-Two: 1\r\nX-Two: 2",
    "Cookie: a=1; b=\"2\"",
    "Range: bytes=0-1,5-",
    "If-None-Match: W/\"a\", \"b\"",
    "Destination: http://a.test/b%20c",
    "Via: 1.1 other",
    "Accept-Encoding: zstd",
    "CF-Connecting-IP: 192.0.2.1",
    "x-amz-meta-a: b",
    "Max-Forwards: 0",
    "Content-Encoding: gzip",
];
const STATUSES: [&str; 12] = [
    "200 OK",
    "200",
    "201 Created",
    "207 Multi-Status",
    "299 Odd",
    "302 Found",
    "401 No",
    "418 Teapot",
    "499 Gone",
    "503 Busy",
    "520 Unknown",
    "999 Denied",
];
const RESPONSE_LINES: [&str; 10] = [
    "ETag: abc",
    "X-Empty: ",
    "Content-Disposition: attachment; filename=\"ä.txt\"",
    "Location: /a b",
    "Location: //b.test/../c",
    "WWW-Authenticate: A\r\nWWW-Authenticate: B",
    "Set-Cookie: a=1; Expires=Wed, 21 Oct 2099 07:28:00 GMT",
    "X_Under: 1",
    "Alt-Svc: h3=\":443\"",
    "Content-Encoding: br",
];

struct Peer {
    process: Child,
    address: SocketAddr,
    _folder: tempfile::TempDir,
}

impl Peer {
    /// Starts a command line with the file `config`, in which `LISTEN` stands for a free address.
    async fn start(line: &str, config: &str) -> Self {
        let (folder, address) = (tempfile::tempdir().unwrap(), refusing("").0.address);
        std::fs::write(
            folder.path().join("config"),
            config.replace("LISTEN", &address.to_string()),
        )
        .unwrap();
        let mut command = Command::new("sh");
        command
            .args(["-c", &format!("PATH=$PATH:/usr/sbin; exec {line}")])
            .current_dir(folder.path())
            .env("HOME", folder.path());
        let process = command.stdout(Stdio::null()).spawn().unwrap();
        let peer = Self {
            process,
            address,
            _folder: folder,
        };
        until(|| std::net::TcpStream::connect(address).is_ok()).await;
        peer
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A request and its response, each without its framing.
#[derive(Debug, Clone)]
struct Case {
    request: String,
    response: String,
}

fn cases() -> Vec<Case> {
    let case = |line: String, headers: &str, status: &str, answers: &str| Case {
        request: format!("{line} HTTP/1.1\r\n{headers}"),
        response: format!("HTTP/1.1 {status}\r\n{answers}"),
    };
    let plain = |line| case(line, "", "200 OK", "");
    let (segments, mut all) = (|| SEGMENTS.split(' '), Vec::new());
    all.extend(
        segments().flat_map(|a| segments().map(move |b| plain(format!("GET /x/y/{a}/{b}")))),
    );
    all.extend(
        QUERIES
            .split(' ')
            .map(|query| plain(format!("GET /a{query}"))),
    );
    all.extend(
        METHODS
            .split(' ')
            .map(|method| plain(format!("{method} /"))),
    );
    let many = |name: &str, count| {
        (0..count)
            .map(|n| format!("{name}{n}=1\r\n"))
            .collect::<String>()
    };
    let lines = REQUEST_LINES.iter().map(|line| format!("{line}\r\n"));
    let lines = lines.chain([
        many("X-Many: ", 150),
        format!("Cookie: a={}\r\n", "b".repeat(8_000)),
    ]);
    all.extend(lines.map(|lines| case("POST /".into(), &lines, "200 OK", "")));
    for status in STATUSES {
        let lines = RESPONSE_LINES
            .iter()
            .map(|line| format!("{line}\r\n"))
            .chain([many("Set-Cookie: ", 120)]);
        all.extend(lines.map(|lines| case("GET /".into(), "", status, &lines)));
    }
    all
}

/// Returns the start of a head and its fields, without the version, the reason and the case of names.
fn facts(side: &str, head: &str) -> BTreeSet<String> {
    let mut lines = head.split("\r\n").take_while(|line| !line.is_empty());
    let words = lines
        .next()
        .unwrap_or_default()
        .split(' ')
        .take(2)
        .filter(|word| !word.starts_with("HTTP/"));
    let fields = lines
        .filter_map(|line| line.split_once(':'))
        .map(|(name, value)| format!("{}: {}", name.to_lowercase(), value.trim()));
    fields
        .chain([Vec::from_iter(words).join(" ")])
        .map(|fact| format!("{side} {fact}"))
        .collect()
}

/// Returns what arrives of a case through a proxy.
async fn passed(proxy: SocketAddr, backend: &TcpListener, case: &Case) -> BTreeSet<String> {
    let (sender, mut arrived) = mpsc::unbounded_channel();
    let serve = async {
        loop {
            let (mut stream, mut head) = (
                BufReader::new(backend.accept().await.unwrap().0),
                String::new(),
            );
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
            sender.send(head).unwrap();
            let response = format!(
                "{}Connection: close\r\nContent-Length: 0\r\n\r\n",
                case.response
            );
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    };
    let ask = async {
        let mut stream = TcpStream::connect(proxy).await.unwrap();
        write(
            &mut stream,
            &format!("{}Host: a.test\r\nConnection: close\r\n\r\n", case.request),
        )
        .await;
        read_rest(&mut stream).await
    };
    let response = tokio::select! { response = ask => response, () = serve => unreachable!() };
    let sent = &facts(">", &case.request) | &facts("<", &case.response);
    &sent & &(&facts(">", &arrived.try_recv().unwrap_or_default()) | &facts("<", &response))
}

#[tokio::test]
async fn what_nginx_and_caddy_pass_on_arrives() {
    let (web, backend) = manual("web").await;
    let to = web.address;
    let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|it| format!("{it}_temp_path .;"))
        .concat();
    let nginx = format!(
        "daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {folders} proxy_buffer_size 16k; proxy_buffers 8 16k;
            server {{ listen LISTEN; location / {{ proxy_pass http://{to}; }} }} }}"
    );
    let caddy = format!(
        r#"{{"admin": {{"disabled": true}}, "apps": {{"http": {{"servers": {{"a": {{"listen": ["LISTEN"],
            "routes": [{{"handle": [{{"handler": "reverse_proxy", "upstreams": [{{"dial": "{to}"}}]}}]}}]}}}}}}}}}}"#
    );
    let peers = [
        Peer::start("nginx -e stderr -p . -c config", &nginx).await,
        Peer::start("caddy run --config config", &caddy).await,
    ];
    let ours = Server::start([route("http://a.test", &[&web])]);
    let (mut compared, mut lost) = (0, BTreeSet::new());
    for case in cases() {
        let both = &passed(peers[0].address, &backend, &case).await
            & &passed(peers[1].address, &backend, &case).await;
        compared += both.len();
        let missing = &both - &passed(ours.http, &backend, &case).await;
        lost.extend(missing.iter().map(|fact| format!("{fact} of {case:?}")));
    }
    assert!(compared > 4_000, "the peers pass on only {compared} facts");
    assert!(lost.is_empty(), "{} facts are lost: {lost:?}", lost.len());
}

#[tokio::test]
async fn names_keep_their_case_and_early_hints_their_links() {
    let (web, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&web])]);
    let mut client = server
        .open(&request(
            "GET",
            "a.test",
            "/",
            "Authorization: a\r\nSOAPAction: b\r\n",
        ))
        .await;
    let (mut stream, head) = accept(&listener).await;
    assert_has(&head, &["\nAuthorization: a", "\nSOAPAction: b"]);
    write(&mut stream, "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\nHTTP/1.1 200 OK\r\nETag: c\r\nContent-Length: 0\r\n\r\n").await;
    assert_has(
        &read_rest(&mut client).await,
        &["\nETag: c", "ink: </a.css>"],
    );
}

#[tokio::test]
async fn haproxy_tells_the_clients_address_and_nobody_else_can() {
    let office = Route {
        allowed: vec!["127.0.0.9/32".parse().unwrap()],
        ..route("http://a.test", &[&echo("web").await])
    };
    let mut table = table([office]);
    table.proxy_protocol = vec!["127.0.0.7/32".parse().unwrap()];
    let server = Server::with(Limits::default(), &table);
    let get = async |from: &str, to, text: String| {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(format!("{from}:0").parse().unwrap()).unwrap();
        let (mut stream, mut response) = (socket.connect(to).await.unwrap(), String::new());
        write(&mut stream, &text).await;
        let _ = soon(stream.read_to_string(&mut response)).await;
        response
    };
    let claim = request("GET", "a.test", "/", "X-Forwarded-For: 127.0.0.9\r\n");
    for version in ["send-proxy", "send-proxy-v2"] {
        let config = format!(
            "listen a\n mode tcp\n timeout connect 20s\n timeout client 20s\n timeout server 20s\n bind LISTEN\n server a {} source 127.0.0.7 check {version}\n",
            server.http
        );
        let haproxy = Peer::start("haproxy -db -f config", &config).await;
        assert_has(
            &get("127.0.0.9", haproxy.address, claim.clone()).await,
            &["> x-real-ip: 127.0.0.9\n"],
        );
        assert_status(&get("127.0.0.8", haproxy.address, claim.clone()).await, 403);
    }
    let forged = format!("PROXY TCP4 127.0.0.9 127.0.0.1 1 80\r\n{claim}");
    assert_status(&get("127.0.0.8", server.http, forged).await, 400);
    assert!(!get("127.0.0.7", server.http, claim).await.contains(" 200 "));
}
