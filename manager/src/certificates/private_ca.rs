//! The cluster's CA for private hosts. It is separate from the nodes' CA, because users add it to their browsers.
//!
//! Name constraints limit the root to reserved domains. No constraint describes all names without a dot, so such a host
//! is added to the root, which keeps its key and its name.

use crate::ca::{EARLIEST, at, backdated, serial};
use crate::leader::Change;
use api::model::{Certificate, Issuer, PRIVATE_DOMAINS, Timestamp};
use api::state::{Op, State};
use planner::certificates::pem::Leaf;
use planner::certificates::plan::{RECORD, is_extra, permits};
use planner::certificates::source::Source;
use planner::certificates::{DAY_MS, renewal};
use planner::refusal::Refusal;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, KeyPair, KeyUsagePurpose, NameConstraints,
};
const ROOT_VALID_MS: u64 = 20 * 365 * DAY_MS;
const VALID_MS: u64 = 90 * DAY_MS;

fn constraints(extra_hosts: &[String]) -> NameConstraints {
    let domains = PRIVATE_DOMAINS.map(|domain| GeneralSubtree::DnsName(domain.to_owned()));
    let mut permitted_subtrees = Vec::from(domains);
    // A type of name that no constraint mentions is unrestricted.
    let addresses = [
        CidrSubnet::V4([0; 4], [0; 4]),
        CidrSubnet::V6([0; 16], [0; 16]),
    ];
    let mut excluded_subtrees = Vec::from(addresses.map(GeneralSubtree::IpAddress));
    for host in extra_hosts {
        permitted_subtrees.push(GeneralSubtree::DnsName(host.clone()));
        // A host such as `shop` is also a public top-level domain. `arpa` has to keep `home.arpa`, and has no sites.
        if host != "arpa" {
            excluded_subtrees.push(GeneralSubtree::DnsName(format!(".{host}")));
        }
    }
    NameConstraints {
        permitted_subtrees,
        excluded_subtrees,
    }
}

/// Returns the root for the state's private hosts, and the operation that stores it if it is new.
fn current(state: &State, now: Timestamp) -> Result<(Issuer, Option<Op>), rcgen::Error> {
    let hosts = state.https_hosts().into_iter();
    let hosts =
        hosts.filter(|(host, own)| matches!(Source::of(state, host, *own), Source::Cluster));
    let extra_hosts = hosts.map(|(host, _)| host).filter(|host| is_extra(host));
    let extra_hosts: Vec<String> = extra_hosts.map(str::to_owned).collect();
    let key = match state.record::<Issuer>(RECORD) {
        Some(old) if extra_hosts.iter().all(|host| permits(state, host)) => {
            return Ok((old.content.clone(), None));
        }
        Some(old) => KeyPair::from_pem(&old.content.key_pem.text)?,
        None => rpc::identity::new_key()?,
    };
    let cluster = state.cluster().map(|cluster| cluster.id.to_string());
    let name = format!("Routes of cluster {}", cluster.unwrap_or_default());
    let mut params = template(now.max(EARLIEST), ROOT_VALID_MS);
    // Users install the root once, so its dates must be right even if the clock isn't.
    params.not_before = backdated(now.min(EARLIEST)).into();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.name_constraints = Some(constraints(&extra_hosts));
    let root = Issuer {
        cert_pem: params.self_signed(&key)?.pem(),
        key_pem: key.serialize_pem().into(),
        extra_hosts,
        ..Issuer::default()
    };
    let op = state.put_record(RECORD, root.clone());
    Ok((root, Some(op)))
}

/// Returns the fields that the root and its certificates share.
fn template(now: Timestamp, valid_ms: u64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::OrganizationName, "clusterd");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.serial_number = Some(serial());
    params.not_before = backdated(now).into();
    params.not_after = at(now.plus_ms(valid_ms)).into();
    params
}

fn unusable(error: impl std::fmt::Display) -> Refusal {
    Refusal::first(format!("the cluster's CA for routes can't sign: {error}"))
}

/// Returns the root in PEM, after creating or extending it.
pub(crate) fn root(state: &State, now: Timestamp) -> Result<Change<String>, Refusal> {
    let (root, op) = current(state, now).map_err(unusable)?;
    Ok(Change {
        ops: op.into_iter().collect(),
        answer: root.cert_pem,
    })
}

/// Returns the operations that give these hosts new certificates.
pub(super) fn issue(state: &State, hosts: &[String], now: Timestamp) -> Result<Vec<Op>, Refusal> {
    let (root, op) = current(state, now).map_err(unusable)?;
    let key = KeyPair::from_pem(&root.key_pem.text).map_err(unusable)?;
    let signer = rcgen::Issuer::from_ca_cert_pem(&root.cert_pem, key).map_err(unusable)?;
    let mut ops = Vec::from_iter(op);
    for host in hosts {
        let names = CertificateParams::new([host.clone()]).map_err(unusable)?;
        let mut params = template(now, VALID_MS);
        params.subject_alt_names = names.subject_alt_names;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let key = rpc::identity::new_key().map_err(unusable)?;
        let signed = params.signed_by(&key, &signer).map_err(unusable)?;
        let leaf = Leaf::of(std::slice::from_ref(signed.der())).map_err(unusable)?;
        let pair = (signed.pem(), key.serialize_pem().into());
        let certificate: Certificate = renewal::received(pair, &leaf, now);
        ops.push(state.put_record(host, certificate));
    }
    Ok(ops)
}
