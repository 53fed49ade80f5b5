//! Providers with an API over HTTP: Cloudflare, Hetzner, and the form of lego's `httpreq`.

use super::{Address, Value};
use crate::http_client;
use api::model::{DnsProvider, DnsZone};
use api::text::printable_within;
use reqwest::{Client, Method, StatusCode};
use rpc::dialer::root_cause;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::time::Duration;
use tokio::sync::OnceCell;

const CLOUDFLARE: &str = "https://api.cloudflare.com/client/v4";
const HETZNER: &str = "https://api.hetzner.cloud/v1";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const BODY_BYTES_MAX: usize = 1 << 20;
/// Seconds that Cloudflare's automatic TTL stands for, and Hetzner's default for a zone.
const AUTOMATIC_TTL_S: u32 = 300;
const ZONE_TTL_S: u32 = 3_600;
/// Polls of an action at Hetzner, and the pause before each.
const ACTION_POLLS: u32 = 120;
const ACTION_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Api {
    provider: DnsProvider,
    client: Client,
    url: String,
    zone: String,
    credentials: String,
    /// Cloudflare's id of the zone.
    id: OnceCell<String>,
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
    pub fn new(name: &str, zone: &DnsZone) -> Result<Self, String> {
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
            "--server is not valid; use a URL such as https://dns.example.com/api, without a user",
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
        })
    }

    /// Returns the body of the response, or `None` if a GET finds nothing.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, String> {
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
            format!(
                "{url} doesn't answer ({}); check the managers' DNS and firewall",
                root_cause(&error)
            )
        };
        let mut response = request.send().await.map_err(failed)?;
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
                Err(format!(
                    "{url} answers {status}: {}; check that the credentials may change the records of {}",
                    printable_within(&text, 300),
                    self.zone
                ))
            }
        }
    }

    async fn read<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Vec<u8>>,
    ) -> Result<Option<T>, String> {
        let parse = |body: Vec<u8>| serde_json::from_slice(&body);
        let parsed = self.send(method, path, body).await?.map(parse).transpose();
        parsed.map_err(|error| {
            format!(
                "the answer of {} can't be read ({error}); check --server",
                self.url
            )
        })
    }

    /// Returns the path of the zone's records at Cloudflare.
    async fn records_path(&self) -> Result<String, String> {
        let find = async || {
            let zones: Option<Listed<Record>> = self
                .read(Method::GET, &format!("/zones?name={}", self.zone), None)
                .await?;
            let id = zones.and_then(|zones| Some(zones.result.into_iter().next()?.id));
            id.ok_or_else(|| format!("the token sees no zone {}; give it the permissions Zone Read and DNS Edit there", self.zone))
        };
        Ok(format!(
            "/zones/{}/dns_records",
            self.id.get_or_try_init(find).await?
        ))
    }

    async fn records(&self, name: &str, kind: &str) -> Result<Vec<Record>, String> {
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

    async fn set(&self, name: &str, kind: &str) -> Result<Option<Set>, String> {
        let reply: Option<SetReply> = self
            .read(Method::GET, &self.set_path(name, kind), None)
            .await?;
        Ok(reply.map(|it| it.rrset))
    }

    /// Adds a value to a set at Hetzner, or without a TTL removes it. Waits for the end of that.
    async fn change_set(
        &self,
        name: &str,
        value: &Value,
        ttl_s: Option<u32>,
    ) -> Result<(), String> {
        let old = self.set(name, value.kind()).await?;
        let mut values = old.iter().flat_map(|set| &set.records);
        let (action, text) = match (values.find(|it| is_same(&it.value, value)), ttl_s) {
            (None, Some(_)) => ("add_records", content(value)),
            (Some(found), None) => ("remove_records", found.value.clone()),
            _ => return Ok(()),
        };
        let body = Set {
            ttl: ttl_s.filter(|_| old.is_none()),
            records: vec![SetValue { value: text }],
        };
        let path = format!("{}/actions/{action}", self.set_path(name, value.kind()));
        let mut reply: Option<ActionReply> = self.read(Method::POST, &path, json(&body)).await?;
        for _ in 0..ACTION_POLLS {
            match reply.map(|it| it.action) {
                Some(action) if action.status == "success" => return Ok(()),
                Some(Action { id, status }) if status == "running" => {
                    tokio::time::sleep(ACTION_PAUSE).await;
                    reply = self
                        .read(Method::GET, &format!("/actions/{id}"), None)
                        .await?;
                }
                _ => break,
            }
        }
        Err(format!(
            "Hetzner has not completed the change of {name}; see the zone in its console"
        ))
    }

    async fn post_challenge(&self, path: &str, name: &str, value: &Value) -> Result<(), String> {
        let Value::Text(value) = value else {
            return Err(
                "the provider http changes only the records of challenges; use another one".into(),
            );
        };
        let body = Challenge {
            fqdn: format!("{name}."),
            value,
        };
        self.send(Method::POST, path, json(&body)).await.map(drop)
    }

    pub async fn addresses(&self, name: &str) -> Result<Vec<Address>, String> {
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
                records
                    .iter()
                    .for_each(|it| note(&it.value, ttl.unwrap_or(ZONE_TTL_S), false));
            }
        }
        Ok(found)
    }

    pub async fn add(
        &self,
        name: &str,
        value: &Value,
        ttl_s: u32,
        proxied: bool,
    ) -> Result<(), String> {
        match self.provider {
            DnsProvider::Cloudflare => {
                if self
                    .records(name, value.kind())
                    .await?
                    .iter()
                    .any(|it| is_same(&it.content, value))
                {
                    return Ok(());
                }
                let record = Record {
                    r#type: value.kind().into(),
                    name: name.into(),
                    content: content(value),
                    ttl: if proxied { 1 } else { ttl_s },
                    proxied,
                    ..Record::default()
                };
                self.send(Method::POST, &self.records_path().await?, json(&record))
                    .await
                    .map(drop)
            }
            DnsProvider::Hetzner => self.change_set(name, value, Some(ttl_s)).await,
            _ => self.post_challenge("/present", name, value).await,
        }
    }

    pub async fn remove(&self, name: &str, value: &Value) -> Result<(), String> {
        match self.provider {
            DnsProvider::Cloudflare => {
                let records = self.records(name, value.kind()).await?;
                for record in records.iter().filter(|it| is_same(&it.content, value)) {
                    let path = format!("{}/{}", self.records_path().await?, record.id);
                    self.send(Method::DELETE, &path, None).await?;
                }
                Ok(())
            }
            DnsProvider::Hetzner => self.change_set(name, value, None).await,
            _ => self.post_challenge("/cleanup", name, value).await,
        }
    }
}
