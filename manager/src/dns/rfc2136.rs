//! Dynamic updates (RFC 2136), signed with TSIG.

use super::{Value, wire};
use api::message;
use api::model::DnsZone;
use hickory_proto::op::{Message, OpCode, Query, ResponseCode, UpdateMessage};
use hickory_proto::rr::rdata::{TXT, tsig::TsigAlgorithm};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType, TSigner};
use planner::dns::Address;

/// Seconds by which the clocks may differ.
const FUDGE_S: u16 = 300;

pub(crate) struct Server {
    /// `host:port`.
    address: String,
    zone: Name,
    signer: TSigner,
}

/// Reads a key as `tsig-keygen` or `keymgr -t` write it, or as `[ALGORITHM:]NAME:SECRET`.
fn signer(text: &str) -> Option<TSigner> {
    let lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    let words =
        lines.flat_map(|line| line.split(|c: char| c.is_whitespace() || "\"{};".contains(c)));
    let words = Vec::from_iter(
        words
            .map(|word| word.trim_end_matches(':'))
            .filter(|word| !word.is_empty()),
    );
    let after = |key| {
        words
            .windows(2)
            .find(|pair| pair[0] == key)
            .map(|pair| pair[1])
    };
    let (algorithm, name, secret) = match Vec::from_iter(words.first()?.split(':'))[..] {
        [algorithm, name, secret] => (algorithm, name, secret),
        [name, secret] => ("hmac-sha256", name, secret),
        _ => (
            after("algorithm")?,
            after("id").or_else(|| after("key"))?,
            after("secret")?,
        ),
    };
    let algorithm = match &*algorithm.to_ascii_lowercase() {
        "hmac-sha256" => TsigAlgorithm::HmacSha256,
        "hmac-sha384" => TsigAlgorithm::HmacSha384,
        "hmac-sha512" => TsigAlgorithm::HmacSha512,
        _ => return None,
    };
    let key = data_encoding::BASE64.decode(secret.as_bytes()).ok()?;
    TSigner::new(
        key,
        algorithm,
        wire::name(name.trim_end_matches('.')).ok()?,
        FUDGE_S,
    )
    .ok()
}

impl Server {
    pub fn new(name: &str, zone: &DnsZone) -> Result<Self, api::model::Message> {
        let signer = signer(&zone.credentials.text);
        Ok(Self {
            address: zone.server.clone(),
            zone: wire::name(name)?,
            signer: signer.ok_or(message!(
                "the credentials are no TSIG key with HMAC-SHA256, -384 or -512";
                "make one with `tsig-keygen clusterd`"
            ))?,
        })
    }

    async fn send(&self, mut message: Message) -> Result<Message, api::model::Message> {
        let (address, now_s) = (&self.address, rpc::now().0.unsigned_abs() / 1_000);
        let verifier = message
            .finalize(&self.signer, now_s)
            .map_err(|error| error.to_string())?;
        let (answer, bytes) = wire::exchange(address, &message).await.map_err(|error| {
            message!(
                "the name server {address} doesn't answer ({error})";
                "check --server, and that the managers reach it by TCP"
            )
        })?;
        let cure = match answer.metadata.response_code {
            ResponseCode::NoError | ResponseCode::NXDomain => {
                return match verifier.map(|mut verifier| verifier.verify(&bytes)) {
                    Some(Ok(_)) => Ok(answer),
                    _ => Err(
                        message!("the answer of {address} isn't signed with the key"; "check --server"),
                    ),
                };
            }
            ResponseCode::NotAuth => "check the key, the name of the zone, and the clocks",
            ResponseCode::Refused => {
                "let the key change A, AAAA and TXT records in the zone's update policy"
            }
            _ => "see its log",
        };
        Err(
            message!("the name server {address} answers \"{}\"", answer.metadata.response_code; "{cure}"),
        )
    }

    pub async fn addresses(&self, name: &str) -> Result<Vec<Address>, api::model::Message> {
        let mut found = Vec::new();
        for kind in [RecordType::A, RecordType::AAAA] {
            let answers = self.send(wire::question(name, kind)?).await?.answers;
            let own = answers
                .iter()
                .filter(|record| wire::text(&record.name).replace('\\', "") == name);
            found.extend(own.filter_map(|record| {
                Some(Address {
                    address: record.data.ip_addr()?,
                    ttl_s: record.ttl,
                    is_proxied: false,
                })
            }));
        }
        Ok(found)
    }

    /// Adds values with a TTL, or without one removes them.
    pub async fn update(
        &self,
        name: &str,
        values: &[Value],
        ttl_s: Option<u32>,
    ) -> Result<(), api::model::Message> {
        let mut message = Message::query();
        message.metadata.op_code = OpCode::Update;
        message.metadata.recursion_desired = false;
        message.add_zone(Query::query(self.zone.clone(), RecordType::SOA));
        for value in values {
            let data = match value {
                Value::Address(address) => RData::from(*address),
                Value::Text(text) => {
                    let text =
                        TXT::try_from(text.clone()).map_err(|error| format!("{name}: {error}"))?;
                    RData::TXT(text)
                }
            };
            let mut record = Record::from_rdata(wire::name(name)?, ttl_s.unwrap_or(0), data);
            if ttl_s.is_none() {
                record.dns_class = DNSClass::NONE;
            }
            message.add_update(record);
        }
        self.send(message).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_in_the_forms_of_bind_and_knot() {
        for text in [
            "key \"ops.\" {\r\n\talgorithm hmac-sha256;\r\n\tsecret \"c2VjcmV0\";\r\n};\r\n",
            "# comment\nHMAC-SHA256:ops:c2VjcmV0",
            "ops:c2VjcmV0\n",
            "# hmac-sha256:ops:c2VjcmV0\nkey:\n  - id: ops\n    algorithm: hmac-sha256\n    secret: c2VjcmV0\n",
        ] {
            let signer = signer(text).unwrap();
            assert_eq!(
                (wire::text(signer.signer_name()), signer.key()),
                ("ops".into(), &b"secret"[..])
            );
        }
        for text in ["", "token", "hmac-md5:ops:c2VjcmV0", "ops:!", "ops:"] {
            assert!(signer(text).is_none(), "{text}");
        }
    }
}
