//! Client of an OpenID Connect provider: the code flow with PKCE, and the role that a person's groups give.
//!
//! The provider's document and keys are read for each login, so nothing goes stale and no controller waits for it.

mod person;

use std::io;
use std::sync::Arc;

use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreGenderClaim, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm, CoreProviderMetadata,
};
use openidconnect::{
    AdditionalClaims, AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet, EndpointNotSet,
    EndpointSet, HttpRequest, HttpResponse, IdToken, IssuerUrl, Nonce, OAuth2TokenResponse, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, Scope, TokenResponse, UserInfoClaims,
};
use quorumfence_node_pki::file;
use reqwest::header::{CONNECTION, HeaderValue};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

pub(crate) use self::person::{Person, grants};
use crate::config::sso::{Sso, is_protected};
use crate::net::client;
use crate::net::https::with_causes;

/// Logins that talk to the provider at once. Anybody can begin one.
const CALLS_MAX: usize = 8;

/// Size limit of one answer of the provider.
const ANSWER_BYTES_MAX: usize = 1 << 20;

const USUAL_SCOPES: [&str; 3] = ["profile", "email", "groups"];

type Client =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointMaybeSet, EndpointMaybeSet>;
type TokenWithGroups =
    IdToken<OtherClaims, CoreGenderClaim, CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm>;

/// The claims that the standard does not define, such as groups.
#[derive(Debug, Serialize, Deserialize)]
struct OtherClaims(Map<String, Value>);

impl AdditionalClaims for OtherClaims {}

/// A configured provider.
#[derive(Debug)]
pub(crate) struct Provider {
    config: Sso,
    secret: Option<ClientSecret>,
    http: reqwest::Client,
    calls: Arc<Semaphore>,
}

/// One login, from the redirect to the provider until the browser is back.
pub(crate) struct Flow {
    pub(crate) callback: String,
    pub(crate) state: String,
    pub(crate) nonce: String,
    pub(crate) code_verifier: String,
}

/// Why a login failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the provider cannot be used: {0}")]
    Unavailable(String),
    #[error("{0}")]
    Refused(String),
}

fn unavailable(error: impl std::error::Error + 'static) -> Error {
    Error::Unavailable(with_causes(&error))
}

impl Provider {
    /// Reads the files. The provider is not called.
    pub(crate) fn open(config: &Sso) -> Result<Self, String> {
        let secret = config.client_secret_file.as_deref().map(file::read_private).transpose();
        let secret = secret.map_err(|error| format!("console_sso.client_secret_file: {}", with_causes(&error)))?;
        if secret.as_ref().is_some_and(|text| text.trim().is_empty()) {
            return Err(
                "console_sso.client_secret_file is empty; fill it in, or take the key out for a public client".into()
            );
        }
        let mut authorities = Vec::new();
        if let Some(path) = &config.ca_file {
            let pem = file::read_pem(path).map_err(|error| format!("console_sso.ca_file: {}", with_causes(&error)))?;
            authorities = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().unwrap_or_default();
            if authorities.is_empty() {
                return Err(format!("console_sso.ca_file: {} holds no certificate in PEM form", path.display()));
            }
        }
        let issuer = config.issuer.parse().map_err(|error| format!("console_sso.issuer: {error}"))?;
        quorumfence_node_pki::install_crypto();
        Ok(Self {
            config: config.clone(),
            secret: secret.map(|text| ClientSecret::new(text.trim().into())),
            http: client::for_url(&issuer, &authorities)?,
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
        })
    }

    /// Returns the provider's page to which a browser goes.
    pub(crate) async fn authorization_url(self: Arc<Self>, flow: Flow) -> Result<String, Error> {
        self.blocking(|provider| provider.authorize(flow)).await
    }

    /// Exchanges the code that a browser has brought back.
    pub(crate) async fn identify(self: Arc<Self>, flow: Flow, code: String) -> Result<Person, Error> {
        self.blocking(|provider| provider.exchange(flow, code)).await
    }

    /// Signatures are checked off the runtime's threads, which also run consensus.
    async fn blocking<T: Send + 'static>(
        self: Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let permit = Arc::clone(&self.calls).try_acquire_owned();
        let permit = permit.map_err(|_| Error::Unavailable(format!("{CALLS_MAX} other logins are waiting for it")))?;
        let task = tokio::task::spawn_blocking(move || {
            let result = work(&self);
            drop(permit);
            result
        });
        task.await.map_err(unavailable)?
    }

    fn call(&self, request: HttpRequest) -> io::Result<HttpResponse> {
        let mut request = reqwest::Request::try_from(request).map_err(io::Error::other)?;
        // Logins are rare, and a provider that closes an idle connection just as it is used again would fail one.
        request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        if !is_protected(request.url()) {
            return Err(io::Error::other(format!("it names {}, which is not HTTPS", request.url())));
        }
        Handle::current().block_on(async {
            let mut answer = self.http.execute(request).await.map_err(io::Error::other)?;
            let mut response = HttpResponse::new(Vec::new());
            *response.status_mut() = answer.status();
            *response.headers_mut() = answer.headers().clone();
            while let Some(chunk) = answer.chunk().await.map_err(io::Error::other)? {
                response.body_mut().extend_from_slice(&chunk);
                if response.body().len() > ANSWER_BYTES_MAX {
                    return Err(io::Error::other(format!("its answer has more than {ANSWER_BYTES_MAX} bytes")));
                }
            }
            Ok(response)
        })
    }

    fn discover(&self) -> Result<CoreProviderMetadata, Error> {
        let issuer = IssuerUrl::new(self.config.issuer.clone()).map_err(unavailable)?;
        CoreProviderMetadata::discover(&issuer, &|request| self.call(request)).map_err(unavailable)
    }

    fn client(&self, metadata: CoreProviderMetadata, callback: String) -> Result<Client, Error> {
        let id = ClientId::new(self.config.client_id.clone());
        let takes = |method| metadata.token_endpoint_auth_methods_supported().is_some_and(|all| all.contains(&method));
        let wants_post =
            takes(CoreClientAuthMethod::ClientSecretPost) && !takes(CoreClientAuthMethod::ClientSecretBasic);
        let method = if wants_post { AuthType::RequestBody } else { AuthType::BasicAuth };
        let client = CoreClient::from_provider_metadata(metadata, id, self.secret.clone()).set_auth_type(method);
        Ok(client.set_redirect_uri(RedirectUrl::new(callback).map_err(unavailable)?))
    }

    fn authorize(&self, Flow { callback, state, nonce, code_verifier }: Flow) -> Result<String, Error> {
        let metadata = self.discover()?;
        let scopes = match (&self.config.scopes, metadata.scopes_supported()) {
            (Some(own), _) => own.iter().cloned().map(Scope::new).collect(),
            // Some providers refuse a scope that they do not know.
            (None, Some(known)) => {
                known.iter().filter(|scope| USUAL_SCOPES.contains(&scope.as_str())).cloned().collect()
            }
            (None, None) => USUAL_SCOPES.map(|scope| Scope::new(scope.into())).to_vec(),
        };
        let client = self.client(metadata, callback)?;
        let challenge = PkceCodeChallenge::from_code_verifier_sha256(&PkceCodeVerifier::new(code_verifier));
        let request = client.authorize_url(
            CoreAuthenticationFlow::AuthorizationCode,
            || CsrfToken::new(state),
            || Nonce::new(nonce),
        );
        Ok(request.add_scopes(scopes).set_pkce_challenge(challenge).url().0.into())
    }

    fn exchange(&self, flow: Flow, code: String) -> Result<Person, Error> {
        let http = |request| self.call(request);
        let client = self.client(self.discover()?, flow.callback)?;
        let request = client.exchange_code(AuthorizationCode::new(code)).map_err(unavailable)?;
        let tokens = request.set_pkce_verifier(PkceCodeVerifier::new(flow.code_verifier)).request(&http);
        let tokens =
            tokens.map_err(|error| Error::Refused(format!("the provider gave no token: {}", with_causes(&error))))?;
        let token = tokens.id_token().ok_or_else(|| Error::Refused("the provider gave no ID token".into()))?;
        let token: TokenWithGroups = token.to_string().parse().map_err(unavailable)?;
        // The console must be among the audiences. The others are judged below.
        let verifier = client.id_token_verifier().set_other_audience_verifier_fn(|_| true);
        let verified = token.claims(&verifier, &Nonce::new(flow.nonce));
        let verified =
            verified.map_err(|error| Error::Refused(format!("the ID token is not valid: {}", with_causes(&error))))?;
        if verified.audiences().len() > 1 && verified.authorized_party() != Some(client.client_id()) {
            return Err(Error::Refused(
                "the ID token has several audiences, and its claim 'azp' does not name this console".into(),
            ));
        }

        let mut claims = json!(verified);
        // Many providers put groups and names only into the answer of this endpoint.
        if !person::is_complete(&claims, &self.config)
            && let Ok(request) = client.user_info(tokens.access_token().clone(), Some(verified.subject().clone()))
        {
            let more: UserInfoClaims<OtherClaims, CoreGenderClaim> = request.request(&http).map_err(unavailable)?;
            if let (Value::Object(known), Value::Object(more)) = (&mut claims, json!(more)) {
                for (name, value) in more {
                    known.entry(name).or_insert(value);
                }
            }
        }
        Person::of(&claims, &self.config).map_err(Error::Refused)
    }
}
