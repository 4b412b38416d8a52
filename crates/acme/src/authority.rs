//! The requests to the CA.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_middleware::web_client::WebClient;
use catena_registry::channel::retry_after;
use futures_util::future::BoxFuture;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeStatus, ChallengeType,
    Error as CaError, ExternalAccountKey, HttpClient, Identifier, Key, NewAccount, NewOrder, Order,
    OrderStatus, RetryPolicy,
};
use parking_lot::Mutex;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};

use crate::{
    Binding,
    error::{Error, Result},
    renewal::{Issuer, Renewal},
};

/// How much of an error page is logged.
const ERROR_BYTES_MAX: usize = 500;

/// `directory` is the URL of the CA.
pub(crate) fn issuer(
    web: WebClient,
    directory: String,
    binding: Option<Binding>,
    email: Option<String>,
) -> Issuer {
    let contact = email.map(|email| format!("mailto:{email}"));
    Box::new(move |renewal| {
        let client = Client {
            web: web.clone(),
            retry_after: Arc::default(),
        };
        let (directory, binding, contact) = (directory.clone(), binding.clone(), contact.clone());
        Box::pin(async move {
            let result = match open_account(
                &client,
                directory,
                binding,
                contact.as_deref(),
                renewal,
            )
            .await
            {
                Ok(account) => order(account, renewal).await,
                Err(error) => Err(error),
            };
            renewal.retry_after = *client.retry_after.lock();
            result
        })
    })
}

async fn order(account: Account, renewal: &mut Renewal<'_>) -> Result<String> {
    let mut order = match resume(&account, renewal).await? {
        Some(order) => order,
        None => place(&account, renewal).await?,
    };

    if order.state().status == OrderStatus::Pending {
        authorize(&mut order, renewal).await?;
    }
    if order.state().status == OrderStatus::Ready {
        finalize(&mut order, renewal).await?;
    }
    Ok(order.poll_certificate(&RetryPolicy::new()).await?)
}

/// The CA returns the existing account of the stored key, if it has one.
async fn open_account(
    client: &Client,
    directory: String,
    binding: Option<Binding>,
    contact: Option<&str>,
    renewal: &Renewal<'_>,
) -> Result<Account> {
    let key_pair = renewal.records.account_key().await?;
    let key = Key::from_pkcs8_der(key_pair.serialized_der().into())?;

    let builder = || Account::builder_with_http(Box::new(client.clone()));
    let opened = builder()
        .create_from_key((key, key_pair.into()), directory.clone())
        .await;
    let binding = match (opened, binding) {
        (Ok((account, _credentials)), _) => {
            // The account can be older than the setting. A certificate matters more than its contact.
            if contact.is_some()
                && let Err(error) = account.update_contacts(contact.as_slice()).await
            {
                tracing::warn!(%error, "the CA has not accepted --gateway-acme-email");
            }
            return Ok(account);
        }
        (Err(CaError::Api(_)), Some(Binding { id, key })) => ExternalAccountKey::new(id, &key),
        (Err(error), _) => return Err(error.into()),
    };

    // The library binds only keys that it has generated. Some CAs accept a binding only once.
    let terms = NewAccount {
        contact: contact.as_slice(),
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (account, credentials) = builder().create(&terms, directory, Some(&binding)).await?;
    let key_pair = KeyPair::try_from(credentials.private_key())?;
    renewal.records.set_account_key(&key_pair).await?;
    Ok(account)
}

/// The order of an earlier attempt, if it can still succeed.
async fn resume(account: &Account, renewal: &Renewal<'_>) -> Result<Option<Order>> {
    let stored = &renewal.stored.order;
    if stored.url.is_empty() || renewal.records.unseal(renewal.host, &stored.key).is_err() {
        return Ok(None);
    }
    match account.order(stored.url.clone()).await {
        Ok(mut order) => Ok((order.state().status != OrderStatus::Invalid).then_some(order)),
        // The CA does not know the order. Some CAs say so without a body.
        Err(CaError::Api(_) | CaError::Json(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

async fn place(account: &Account, renewal: &mut Renewal<'_>) -> Result<Order> {
    let names = [Identifier::Dns(renewal.host.to_owned())];
    let order = account.new_order(&NewOrder::new(&names)).await?;
    let stored = &mut renewal.stored.order;
    stored.key = renewal.records.new_key(renewal.host)?;
    order.url().clone_into(&mut stored.url);
    renewal.save().await?;
    Ok(order)
}

/// Lets the CA fetch the challenge from any gateway, and waits for its verdict.
async fn authorize(order: &mut Order, renewal: &mut Renewal<'_>) -> Result<()> {
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations
        .next()
        .await
        .ok_or(Error::NoAuthorization)??;
    if authorization.status == AuthorizationStatus::Pending {
        let mut challenge = authorization
            .challenge(ChallengeType::Http01)
            .ok_or(Error::NoHttpChallenge)?;
        renewal.stored.order.key_authorization = challenge.key_authorization().as_str().to_owned();
        renewal.save().await?;
        if challenge.status == ChallengeStatus::Pending {
            challenge.set_ready().await?;
        }
    }

    if order.poll_ready(&RetryPolicy::new()).await? == OrderStatus::Ready {
        return Ok(());
    }

    // The challenge has the reason for the failure.
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations
        .next()
        .await
        .ok_or(Error::NoAuthorization)??;
    let mut challenges = authorization.refresh().await?.challenges.iter();
    match challenges.find_map(|challenge| challenge.error.clone()) {
        Some(problem) => Err(CaError::Api(problem).into()),
        None => Err(Error::Refused),
    }
}

/// Sends the certificate signing request (CSR).
async fn finalize(order: &mut Order, renewal: &Renewal<'_>) -> Result<()> {
    let key = renewal
        .records
        .unseal(renewal.host, &renewal.stored.order.key)?;
    let mut subject = CertificateParams::new([renewal.host.to_owned()])?;
    subject.distinguished_name = DistinguishedName::new();
    let request = subject.serialize_request(&KeyPair::from_pem(&key)?)?;

    order.finalize_csr(request.der()).await?;
    Ok(())
}

/// Notes `Retry-After`, which the library drops from errors.
#[derive(Clone)]
struct Client {
    web: WebClient,
    retry_after: Arc<Mutex<Duration>>,
}

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, std::result::Result<BytesResponse, CaError>> {
        let client = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let response = client
                .web
                .send(Request::from_parts(head, body.to_bytes()))
                .await;
            let response = response
                .map_err(|cause| CaError::Other(format!("cannot reach the CA: {cause}").into()))?;
            *client.retry_after.lock() = retry_after(response.headers()).unwrap_or_default();

            let status = response.status();
            if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
                let text = String::from_utf8_lossy(response.body());
                let text = catena_util::shorten(&text, ERROR_BYTES_MAX);
                return Err(CaError::Other(
                    format!("the CA responds with {status}: {text}").into(),
                ));
            }
            Ok(response.map(Full::new).into())
        })
    }
}
