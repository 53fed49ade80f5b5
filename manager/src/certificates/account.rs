//! The cluster's account at the CA, and the requests for renewal information.

use super::client::Client;
use super::store::{Stop, Store};
use api::advice;
use api::model::{Confidential, Message, Timestamp};
use instant_acme::{Account, CertificateIdentifier, Error, ExternalAccountKey, NewAccount};
use planner::certificates::backoff::{Kind, Setback};
use planner::certificates::renewal::Advice;
use planner::certificates::{Problem, backoff, pem, plan, renewal};
use rcgen::KeyPair;
use tonic::Status;

fn check_email() -> Message {
    advice!("check the address of {command}" => any_acme_email())
}

/// Describes a key that can't be created or read.
pub(super) fn bad_key(error: rcgen::Error) -> Setback {
    Setback {
        kind: Kind::Refusal,
        problem: Problem::new(
            format!("a key can't be used: {error}"),
            "the cluster tries again",
        ),
    }
}

/// Decodes the key of an external account, in either alphabet of Base64.
pub(crate) fn external_key(text: &str) -> Option<Vec<u8>> {
    let text = text
        .trim_start_matches('\u{feff}')
        .trim()
        .trim_end_matches('=');
    let text = text.replace('+', "-").replace('/', "_");
    data_encoding::BASE64URL_NOPAD
        .decode(text.as_bytes())
        .ok()
        .filter(|key| !key.is_empty())
}

/// Reads the CA's directory, and returns the stored account.
pub(super) async fn connect(store: &Store<'_>) -> Result<(Client, Account), Stop> {
    let (client, stored) = (Client::new(&store.settings)?, store.account());
    if stored.account_url.is_empty() {
        return Err(Status::aborted("the account is being replaced").into());
    }
    let key = KeyPair::from_pem(&stored.key_pem.text)
        .map_err(bad_key)?
        .serialize_der();
    let builder = Account::builder_with_http(Box::new(client.clone()));
    let directory = store.settings.directory().to_owned();
    let account = builder
        .from_parts(stored.account_url, key.into(), directory)
        .await;
    let account = account.map_err(|error| client.setback(&error, check_email()))?;
    Ok((client, account))
}

/// Creates the account or updates its contact, and records the result.
pub(super) async fn register(store: &Store<'_>) -> Result<(), Status> {
    let email = &store.settings.acme_email;
    let (url, key_pem) = match create_or_update(store).await {
        Ok(account) => account,
        Err(Stop::Interrupted(status)) => return Err(status),
        Err(Stop::Failed(setback)) => {
            tracing::warn!(problem = %setback.problem, "can't register at the CA");
            let noted = store.update_account(|state, account, now| {
                account.failure = Some(backoff::next(
                    state,
                    account.failure.as_ref(),
                    &setback,
                    now,
                ));
                if setback.kind == Kind::UnknownAccount {
                    account.account_url.clear();
                }
            });
            return noted.await;
        }
    };
    tracing::info!(account = url, "registered at the CA");
    let stored = store.update_account(|_, account, _| {
        account.account_url.clone_from(&url);
        account.key_pem.clone_from(&key_pem);
        account.email.clone_from(email);
        account.failure = None;
    });
    stored.await
}

/// Returns the URL and the key of the account.
async fn create_or_update(store: &Store<'_>) -> Result<(String, Confidential), Stop> {
    let contact = format!("mailto:{}", store.settings.acme_email);
    let contact = [contact.as_str()];
    let stored = store.account();
    if !stored.account_url.is_empty() {
        let (client, account) = connect(store).await?;
        let updated = account.update_contacts(&contact).await;
        updated.map_err(|error| client.setback(&error, check_email()))?;
        return Ok((stored.account_url, stored.key_pem));
    }
    let client = Client::new(&store.settings)?;
    let request = NewAccount {
        contact: &contact,
        // `cluster update --acme-email` has named them.
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let builder = Account::builder_with_http(Box::new(client.clone()));
    let external = external_key(&stored.external_key.text)
        .map(|key| ExternalAccountKey::new(stored.external_id, &key));
    let cure = match external {
        Some(_) => {
            advice!("check `--acme-email`, `--acme-eab-id` and `--acme-eab-key` of {command}" => any_cluster_update())
        }
        None => check_email(),
    };
    let created = builder
        .create(
            &request,
            store.settings.directory().to_owned(),
            external.as_ref(),
        )
        .await;
    let (account, credentials) = created.map_err(|error| client.setback(&error, cure))?;
    let key = KeyPair::try_from(credentials.private_key()).map_err(bad_key)?;
    Ok((account.id().to_owned(), key.serialize_pem().into()))
}

/// Returns the name of a certificate in requests for renewal information and in `replaces`.
pub(super) fn identifier(chain_pem: &str) -> Option<CertificateIdentifier<'static>> {
    let chain = pem::chain(chain_pem.as_bytes()).ok()?;
    Some(
        CertificateIdentifier::try_from(chain.first()?)
            .ok()?
            .into_owned(),
    )
}

/// Asks the CA when to renew a host's certificate, and records the answer.
pub(super) async fn ask_renewal(store: &Store<'_>, host: &str) -> Result<(), Status> {
    let chain_pem = store.read(|state| plan::certificate(state, host).chain_pem.clone());
    let advice = advice(store, &chain_pem).await;
    tracing::debug!(host, ?advice, "asked the CA when to renew");
    let follow = store.update(host, |_, certificate, now| {
        renewal::follow(certificate, advice, now)
    });
    follow.await
}

async fn advice(store: &Store<'_>, chain_pem: &str) -> Advice {
    let Some(identifier) = identifier(chain_pem) else {
        return Advice::Unsupported;
    };
    let Ok((client, account)) = connect(store).await else {
        return Advice::Failed;
    };
    let at = |seconds: i64| Timestamp(seconds.saturating_mul(1_000));
    match account.renewal_info(&identifier).await {
        Ok((info, _)) => Advice::Window {
            start: at(info.suggested_window.start.unix_timestamp()),
            end: at(info.suggested_window.end.unix_timestamp()),
            valid_ms: client.retry_after_ms().unwrap_or(0),
        },
        Err(Error::Unsupported(_)) => Advice::Unsupported,
        Err(_) => Advice::Failed,
    }
}
