//! Providers with an API over HTTP: Cloudflare, Hetzner, and the form of lego's `httpreq`.

use super::Value;
use crate::http_client;
use api::message;
use api::model::{DnsProvider, DnsZone, Message};
use api::text::printable_within;
use planner::dns::Address;
use reqwest::{Client, Method, StatusCode};
use rpc::dialer::root_cause;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::time::Duration;
use support::Backoff;
use tokio::sync::OnceCell;

const CLOUDFLARE: &str = "https://api.cloudflare.com/client/v4";
const HETZNER: &str = "https://api.hetzner.cloud/v1";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const BODY_BYTES_MAX: usize = 1 << 20;
/// Seconds that Cloudflare's automatic TTL stands for.
const AUTOMATIC_TTL_S: u32 = 300;
/// Polls of an action at Hetzner, and the pauses before them. It allows one request a second on average.
const ACTION_POLLS: u32 = 30;
const ACTION_PAUSES: Backoff = Backoff::ms(500, 4_000);
/// Repetitions of a request that the provider has put off, and the pauses before them unless it names one.
const REPEATS_MAX: u32 = 3;
const REPEAT_PAUSES: Backoff = Backoff::ms(2_000, 60_000);

pub(crate) struct Api {
    provider: DnsProvider,
    client: Client,
    url: String,
    zone: String,
    credentials: String,
    /// Cloudflare's id of the zone.
    id: OnceCell<String>,
    /// TTL of the sets at Hetzner that have none of their own.
    ttl_s: OnceCell<u32>,
}

#[derive(Deserialize)]
struct Listed<T> {
    result: Vec<T>,
}

/// A record at Cloudflare. A zone has only the id.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    #[serde(skip_serializing)]
    id: String,
    r#type: String,
    name: String,
    content: String,
    ttl: u32,
    proxied: bool,
}

/// The records of one name and type at Hetzner.
#[derive(Serialize, Deserialize)]
struct Set {
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<u32>,
    records: Vec<SetValue>,
}

#[derive(Serialize, Deserialize)]
struct SetValue {
    value: String,
}

#[derive(Deserialize)]
struct SetReply {
    rrset: Set,
}

#[derive(Deserialize)]
struct ZoneReply {
    zone: Zone,
}

#[derive(Deserialize)]
struct Zone {
    ttl: u32,
}

#[derive(Deserialize)]
struct ActionReply {
    action: Action,
}

#[derive(Deserialize)]
struct Action {
    id: u64,
    status: String,
}

#[derive(Serialize)]
struct Challenge<'a> {
    fqdn: String,
    value: &'a str,
}

fn content(value: &Value) -> String {
    match value {
        Value::Address(address) => address.to_string(),
        Value::Text(text) => format!("\"{text}\""),
    }
}

fn is_same(content: &str, value: &Value) -> bool {
    match value {
        Value::Address(address) => content.parse() == Ok(*address),
        Value::Text(text) => content.trim_matches('"') == text,
    }
}

fn json(body: &impl Serialize) -> Option<Vec<u8>> {
    serde_json::to_vec(body).ok()
}

impl Api {
    pub fn new(name: &str, zone: &DnsZone) -> Result<Self, Message> {
        let url = match (zone.server.trim_end_matches('/'), zone.provider) {
            ("", DnsProvider::Cloudflare) => CLOUDFLARE,
            ("", DnsProvider::Hetzner) => HETZNER,
            (url, _) => url,
        };
        let parsed = reqwest::Url::parse(url).ok();
        let parsed = parsed.filter(|it| {
            matches!(it.scheme(), "http" | "https")
                && it.username().is_empty()
                && it.query().is_none()
        });
        let parsed = parsed.ok_or(
            message!("--server is not valid"; "use a URL such as https://dns.example.com/api, without a user"),
        )?;
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let builder = http_client::builder(parsed.host_str().unwrap_or_default(), roots)
            .map_err(|error| error.to_string())?;
        Ok(Self {
            provider: zone.provider,
            client: builder
                .timeout(REQUEST_TIMEOUT)
                .build()
                .map_err(|error| root_cause(&error))?,
            url: url.into(),
            zone: name.into(),
            credentials: zone.credentials.text.clone(),
            id: OnceCell::new(),
            ttl_s: OnceCell::new(),
        })
    }

    /// Returns the body of the response, or `None` if a GET finds nothing.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, Message> {
        let (url, is_read) = (&self.url, method == Method::GET);
        let mut request = self.client.request(method, format!("{url}{path}"));
        request = match (self.provider, self.credentials.split_once(':')) {
            (DnsProvider::Http, Some((user, password))) => request.basic_auth(user, Some(password)),
            _ if self.credentials.is_empty() => request,
            _ => request.bearer_auth(&self.credentials),
        };
        if let Some(body) = body {
            request = request
                .header("content-type", "application/json")
                .body(body);
        }
        let failed = |error: reqwest::Error| {
            message!(
                "{url} doesn't answer ({})", root_cause(&error);
                "check the managers' DNS and firewall"
            )
        };
        let mut repeats = 0;
        let mut response = loop {
            let again = request.try_clone().filter(|_| repeats < REPEATS_MAX);
            let response = request.send().await.map_err(failed)?;
            let is_put_off = matches!(
                response.status(),
                StatusCode::TOO_MANY_REQUESTS | StatusCode::CONFLICT | StatusCode::LOCKED
            );
            let Some(again) = again.filter(|_| is_put_off) else {
                break response;
            };
            let named_s = response
                .headers()
                .get("retry-after")
                .and_then(|it| it.to_str().ok()?.parse::<u64>().ok());
            tokio::time::sleep(Duration::from_millis(
                named_s.map_or(REPEAT_PAUSES.ms_after(repeats), |it| it.min(300) * 1_000),
            ))
            .await;
            (request, repeats) = (again, repeats + 1);
        };
        let body = http_client::body(&mut response, BODY_BYTES_MAX)
            .await
            .map_err(failed)?
            .unwrap_or_default();
        match response.status() {
            status if status.is_success() => Ok(Some(body)),
            StatusCode::NOT_FOUND if is_read => Ok(None),
            status => {
                let mut text = String::from_utf8_lossy(&body).into_owned();
                if !self.credentials.is_empty() {
                    text = text.replace(&self.credentials, "***");
                }
                let cure = match status.as_u16() {
                    401 | 403 => format!(
                        "check that the credentials may change the records of {}",
                        self.zone
                    ),
                    404 => format!(
                        "check that the provider has the zone {}, and --server",
                        self.zone
                    ),
                    409 | 423 | 429 | 500.. => {
                        "wait for the provider, since the cluster tries again".into()
                    }
                    _ => {
                        "correct that at the provider. A name with a CNAME can have no other record"
                            .into()
                    }
                };
                Err(message!("{url} answers {status}: {}", printable_within(&text, 300); "{cure}"))
            }
        }
    }

    async fn read<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Vec<u8>>,
    ) -> Result<Option<T>, Message> {
        let parse = |body: Vec<u8>| serde_json::from_slice(&body);
        let parsed = self.send(method, path, body).await?.map(parse).transpose();
        parsed.map_err(|error| {
            message!("the answer of {} can't be read ({error})", self.url; "check --server")
        })
    }

    /// Returns the path of the zone's records at Cloudflare.
    async fn records_path(&self) -> Result<String, Message> {
        let find = async || {
            let zones: Option<Listed<Record>> = self
                .read(Method::GET, &format!("/zones?name={}", self.zone), None)
                .await?;
            let id = zones.and_then(|zones| Some(zones.result.into_iter().next()?.id));
            id.ok_or_else(|| message!("the token sees no zone {}", self.zone; "give it the permissions Zone Read and DNS Edit there"))
        };
        Ok(format!(
            "/zones/{}/dns_records",
            self.id.get_or_try_init(find).await?
        ))
    }

    async fn records(&self, name: &str, kind: &str) -> Result<Vec<Record>, Message> {
        let path = format!(
            "{}?name={name}&type={kind}&per_page=500",
            self.records_path().await?
        );
        let listed: Option<Listed<Record>> = self.read(Method::GET, &path, None).await?;
        Ok(listed.map(|it| it.result).unwrap_or_default())
    }

    /// Returns the path of a set at Hetzner.
    fn set_path(&self, name: &str, kind: &str) -> String {
        let relative = name.strip_suffix(&format!(".{}", self.zone)).unwrap_or("@");
        format!("/zones/{}/rrsets/{relative}/{kind}", self.zone)
    }

    async fn set(&self, name: &str, kind: &str) -> Result<Option<Set>, Message> {
        let reply: Option<SetReply> = self
            .read(Method::GET, &self.set_path(name, kind), None)
            .await?;
        Ok(reply.map(|it| it.rrset))
    }

    async fn zone_ttl_s(&self) -> Result<u32, Message> {
        let find = async || {
            let reply: Option<ZoneReply> = self
                .read(Method::GET, &format!("/zones/{}", self.zone), None)
                .await?;
            reply.map(|it| it.zone.ttl).ok_or_else(|| {
                message!("the token sees no zone {}", self.zone; "use one of the zone's project")
            })
        };
        self.ttl_s.get_or_try_init(find).await.copied()
    }

    /// Adds values to their sets at Hetzner, or without a TTL removes them. Each set takes one action of several seconds.
    async fn change_sets(
        &self,
        name: &str,
        values: &[Value],
        ttl_s: Option<u32>,
    ) -> Result<(), Message> {
        let change = |kind| {
            self.change_set(
                name,
                kind,
                values.iter().filter(move |it| it.kind() == kind).collect(),
                ttl_s,
            )
        };
        futures_util::future::join_all(["A", "AAAA", "TXT"].map(change))
            .await
            .into_iter()
            .collect()
    }

    async fn change_set(
        &self,
        name: &str,
        kind: &str,
        values: Vec<&Value>,
        ttl_s: Option<u32>,
    ) -> Result<(), Message> {
        if values.is_empty() {
            return Ok(());
        }
        let old = self.set(name, kind).await?;
        let changed = values.into_iter().filter_map(|value| {
            match (
                old.iter()
                    .flat_map(|set| &set.records)
                    .find(|it| is_same(&it.value, value)),
                ttl_s,
            ) {
                (None, Some(_)) => Some(content(value)),
                (Some(found), None) => Some(found.value.clone()),
                _ => None,
            }
        });
        let body = Set {
            ttl: ttl_s.filter(|_| old.is_none()),
            records: changed.map(|value| SetValue { value }).collect(),
        };
        if body.records.is_empty() {
            return Ok(());
        }
        let action = if ttl_s.is_some() {
            "add_records"
        } else {
            "remove_records"
        };
        let path = format!("{}/actions/{action}", self.set_path(name, kind));
        let mut reply: Option<ActionReply> = self.read(Method::POST, &path, json(&body)).await?;
        for poll in 0..ACTION_POLLS {
            match reply.map(|it| it.action) {
                Some(action) if action.status == "success" => return Ok(()),
                Some(Action { id, status }) if status == "running" => {
                    tokio::time::sleep(Duration::from_millis(ACTION_PAUSES.ms_after(poll))).await;
                    reply = self
                        .read(Method::GET, &format!("/actions/{id}"), None)
                        .await?;
                }
                _ => break,
            }
        }
        Err(
            message!("Hetzner has not completed the change of {name}"; "see the zone in its console"),
        )
    }

    async fn post_challenge(&self, path: &str, name: &str, value: &Value) -> Result<(), Message> {
        let Value::Text(value) = value else {
            return Err(
                message!("the provider http changes only the records of challenges"; "use another one"),
            );
        };
        let body = Challenge {
            fqdn: format!("{name}."),
            value,
        };
        self.send(Method::POST, path, json(&body)).await.map(drop)
    }

    pub async fn addresses(&self, name: &str) -> Result<Vec<Address>, Message> {
        let mut found = Vec::new();
        let mut note = |text: &str, ttl_s, is_proxied| {
            found.extend(text.parse().map(|address| Address {
                address,
                ttl_s,
                is_proxied,
            }));
        };
        for kind in ["A", "AAAA"] {
            if self.provider == DnsProvider::Cloudflare {
                for record in self.records(name, kind).await? {
                    let ttl_s = if record.ttl == 1 {
                        AUTOMATIC_TTL_S
                    } else {
                        record.ttl
                    };
                    note(&record.content, ttl_s, record.proxied);
                }
            } else if let Some(Set { ttl, records }) = self.set(name, kind).await? {
                let ttl_s = match ttl {
                    Some(own) => own,
                    None => self.zone_ttl_s().await?,
                };
                records.iter().for_each(|it| note(&it.value, ttl_s, false));
            }
        }
        Ok(found)
    }

    pub async fn add(
        &self,
        name: &str,
        values: &[Value],
        ttl_s: u32,
        proxied: bool,
    ) -> Result<(), Message> {
        if self.provider == DnsProvider::Hetzner {
            return self.change_sets(name, values, Some(ttl_s)).await;
        }
        for value in values {
            if self.provider != DnsProvider::Cloudflare {
                self.post_challenge("/present", name, value).await?;
            } else if !self
                .records(name, value.kind())
                .await?
                .iter()
                .any(|it| is_same(&it.content, value))
            {
                let record = Record {
                    r#type: value.kind().into(),
                    name: name.into(),
                    content: content(value),
                    ttl: if proxied { 1 } else { ttl_s },
                    proxied,
                    ..Record::default()
                };
                self.send(Method::POST, &self.records_path().await?, json(&record))
                    .await?;
            }
        }
        Ok(())
    }

    pub async fn remove(&self, name: &str, values: &[Value]) -> Result<(), Message> {
        if self.provider == DnsProvider::Hetzner {
            return self.change_sets(name, values, None).await;
        }
        for value in values {
            if self.provider != DnsProvider::Cloudflare {
                self.post_challenge("/cleanup", name, value).await?;
                continue;
            }
            let records = self.records(name, value.kind()).await?;
            for record in records.iter().filter(|it| is_same(&it.content, value)) {
                self.send(
                    Method::DELETE,
                    &format!("{}/{}", self.records_path().await?, record.id),
                    None,
                )
                .await?;
            }
        }
        Ok(())
    }
}
