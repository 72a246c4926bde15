//! The parts that all endpoints share: authentication, limits, decoding, paging, and the shapes of answers and errors.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, get, on};
use quorumfence_node_client::client::secret;
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::output::{API_VERSION, Printed};
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::{Failure, view};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use utoipa::{IntoParams, ToSchema};

use super::PREFIX;
use super::openapi::{Description, Shape};
use crate::api::web::call::{Call, Parameters, decode, invalid};
use crate::api::web::{self, Credential, Web};
use crate::service::User;

const PAGE_DEFAULT: usize = 500;
const PAGE_MAX: usize = 5000;

/// A request waits this long for its turn before it is refused.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const IDEMPOTENCY_KEY: &str = "idempotency-key";
const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// The routes so far, and their description.
#[derive(Default)]
pub(super) struct Api {
    router: Router<Arc<Web>>,
    description: Description,
}

/// An error (RFC 9457).
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Problem {
    status: u16,
    title: &'static str,
    /// What happened, and what to do.
    detail: String,
    causes: Vec<String>,
    /// The command line's exit code for the same failure, if it has one.
    exit_code: Option<u8>,
    /// The field of the request that is wrong, where that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Paging {
    /// Items in the answer; 500 by default.
    #[param(minimum = 1, maximum = 5000)]
    limit: Option<usize>,
    /// Items to skip.
    offset: Option<usize>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ChangeOptions {
    /// Shows what the request would do, and changes nothing.
    dry_run: Option<bool>,
}

/// The command line's document, with the paging of a read.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Document<'a, T> {
    api_version: &'static str,
    kind: &'static str,
    items: &'a [T],
    #[serde(skip_serializing_if = "Option::is_none")]
    total: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// What a change answers with.
pub(super) trait Answer: Send + 'static {
    fn shapes() -> Vec<Shape>;
    fn respond(self) -> Response;
}

impl Answer for Outcome {
    fn shapes() -> Vec<Shape> {
        vec![Shape::of::<view::Change>(), Shape::of::<DryRunReport>()]
    }

    fn respond(self) -> Response {
        match self {
            Self::Committed(change) => document(&[change], None, None),
            Self::DryRun(report) => document(&[report], None, None),
        }
    }
}

impl<T: Printed + ToSchema + Send + 'static> Answer for Vec<T> {
    fn shapes() -> Vec<Shape> {
        vec![Shape::of::<T>()]
    }

    fn respond(self) -> Response {
        document(&self, None, None)
    }
}

type PathResult = Result<Path<Parameters>, PathRejection>;

impl Api {
    pub(super) fn read<Q, T, F>(&mut self, path: &'static str, summary: &'static str, read: fn(Call, Q) -> F)
    where
        Q: DeserializeOwned + IntoParams + Send + 'static,
        T: Printed + ToSchema + Send + 'static,
        F: Future<Output = Result<Vec<T>, Failure>> + Send + 'static,
    {
        self.description.read(path, summary, Q::into_params(|| None), Shape::of::<T>());
        let handler = move |State(web): State<Arc<Web>>, parameters: PathResult, uri: Uri, headers: HeaderMap| async move {
            let call = Call::new(&web, authenticate(&web, &headers)?, path_parameters(parameters)?, b"", false);
            let (offset, limit, rest) = paging(&uri)?;
            let query = query(&rest)?;
            let _permit = admit(&web.reads).await?;
            let all = read(call, query).await?;
            let (from, to) = (offset.min(all.len()), offset.saturating_add(limit).min(all.len()));
            let more = if rest.is_empty() { "" } else { "&" };
            let next = (to < all.len())
                .then(|| format!("{}{PREFIX}{}?{rest}{more}limit={limit}&offset={to}", web.base(), uri.path()));
            Ok::<_, Problem>(document(&all[from..to], Some(all.len()), next))
        };
        self.router = std::mem::take(&mut self.router).route(path, get(handler));
    }

    pub(super) fn change<B, A, F>(
        &mut self,
        method: Method,
        path: &'static str,
        summary: &'static str,
        act: fn(Call, B) -> F,
    ) where
        B: DeserializeOwned + ToSchema + Send + 'static,
        A: Answer,
        F: Future<Output = Result<A, Failure>> + Send + 'static,
    {
        self.description.change::<B>(&method, path, summary, A::shapes());
        let handler = move |State(web): State<Arc<Web>>, parameters: PathResult, request: Request| async move {
            let (call, body) = prepare(&web, parameters, request).await?;
            let body = decode(body)?;
            let _permit = admit(&web.changes).await?;
            Ok::<_, Problem>(act(call, body).await?.respond())
        };
        let method = MethodFilter::try_from(method).expect("routes have ordinary methods");
        self.router = std::mem::take(&mut self.router).route(path, on(method, handler));
    }

    pub(super) fn stream<Q, F>(
        &mut self,
        path: &'static str,
        summary: &'static str,
        follow: fn(Call, Q, HeaderMap) -> F,
    ) where
        Q: DeserializeOwned + IntoParams + Send + 'static,
        F: Future<Output = Result<Response, Problem>> + Send + 'static,
    {
        self.description.stream(path, summary, Q::into_params(|| None));
        let handler = move |State(web): State<Arc<Web>>, uri: Uri, headers: HeaderMap| async move {
            let call = Call::new(&web, authenticate(&web, &headers)?, Parameters::new(), b"", false);
            follow(call, query(uri.query().unwrap_or_default())?, headers).await
        };
        self.router = std::mem::take(&mut self.router).route(path, get(handler));
    }

    pub(super) fn finish(self, base: &str) -> Router<Arc<Web>> {
        let text = axum::body::Bytes::from(self.description.into_json(base));
        let router =
            self.router.route("/openapi.json", get(async move || ([(CONTENT_TYPE, "application/json")], text)));
        let hint = format!("{base}{PREFIX}/openapi.json lists the operations");
        let unknown = format!("there is no such path; {hint}");
        router
            .method_not_allowed_fallback(async move || Problem::new(StatusCode::METHOD_NOT_ALLOWED, hint))
            .fallback(async move || Problem::new(StatusCode::NOT_FOUND, unknown))
    }
}

/// Returns the user of a request's bearer token. Cookies do not count, so no other site can make a browser call this.
pub(super) fn authenticate(web: &Web, headers: &HeaderMap) -> Result<User, Problem> {
    let header = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
    let token = header.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, token)| token.trim());
    token.and_then(|token| web.backend().authenticate(Credential::ApiToken(token))).ok_or_else(|| {
        let detail = "the API token is missing, wrong, expired or revoked; send 'Authorization: Bearer TOKEN' with one from \
                      'quorumfence api-token create'";
        Problem::new(StatusCode::UNAUTHORIZED, detail)
    })
}

async fn prepare(
    web: &Arc<Web>,
    parameters: PathResult,
    request: Request,
) -> Result<(Call, serde_json::Value), Problem> {
    let (head, body) = request.into_parts();
    let user = authenticate(web, &head.headers)?;
    if !user.is_operator() {
        return Err(Problem::new(StatusCode::FORBIDDEN, "this API token is read-only, so nothing was done"));
    }
    let ChangeOptions { dry_run } = query(head.uri.query().unwrap_or_default())?;
    let key = head.headers.get(IDEMPOTENCY_KEY).map_or_else(|| secret().into_bytes(), |key| key.as_bytes().into());
    if !(1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len()) {
        return Err(invalid("Idempotency-Key", format!("give 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes")).into());
    }
    let bytes = web::body(body).await.map_err(|(status, detail)| Problem::new(status, detail))?;
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    let body: serde_json::Map<String, serde_json::Value> =
        serde_json::from_slice(if text.is_empty() { b"{}" } else { text }).map_err(|error| {
            Problem::new(StatusCode::BAD_REQUEST, format!("the body is not a JSON object: {error}"))
        })?;
    let body = serde_json::Value::from(body);
    let identity = [format!("{} {} {body}\n", head.method, head.uri.path()).into_bytes(), key].concat();
    Ok((Call::new(web, user, path_parameters(parameters)?, &identity, dry_run == Some(true)), body))
}

fn path_parameters(parameters: PathResult) -> Result<Parameters, Problem> {
    parameters
        .map(|Path(parameters)| parameters)
        .map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.body_text()))
}

fn query<Q: DeserializeOwned>(text: &str) -> Result<Q, Failure> {
    decode(serde_urlencoded::Deserializer::new(form_urlencoded::parse(text.as_bytes())))
}

/// Returns offset and limit, and the rest of the query.
fn paging(uri: &Uri) -> Result<(usize, usize, String), Failure> {
    let pairs = uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    let (own, rest): (Vec<&str>, _) = pairs.partition(|pair| pair.starts_with("limit=") || pair.starts_with("offset="));
    let Paging { limit, offset } = query(&own.join("&"))?;
    let limit = Some(limit.unwrap_or(PAGE_DEFAULT)).filter(|limit| (1..=PAGE_MAX).contains(limit));
    Ok((offset.unwrap_or(0), limit.ok_or_else(|| invalid("limit", format!("give 1 to {PAGE_MAX}")))?, rest.join("&")))
}

async fn admit(slots: &Semaphore) -> Result<SemaphorePermit<'_>, Problem> {
    let permit = timeout(QUEUE_TIMEOUT, slots.acquire()).await.ok().and_then(Result::ok);
    permit.ok_or_else(|| {
        Problem::new(StatusCode::TOO_MANY_REQUESTS, "too many requests are under way, so nothing was done")
    })
}

fn document<T: Printed>(items: &[T], total: Option<usize>, next: Option<String>) -> Response {
    let document = Document { api_version: API_VERSION, kind: T::KIND, items, total, next };
    ([(CONTENT_TYPE, "application/json")], serde_json::to_vec(&document).expect("documents have text keys"))
        .into_response()
}

impl Problem {
    pub(super) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        let title = status.canonical_reason().unwrap_or_default();
        Self { status: status.as_u16(), title, detail: detail.into(), causes: Vec::new(), exit_code: None, field: None }
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        let status = web::status_of(&failure);
        Self {
            causes: failure.causes,
            field: failure.field,
            exit_code: Some(failure.exit as u8),
            ..Self::new(status, failure.message)
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).expect("it was one");
        let body = serde_json::to_vec(&self).expect("it has text keys");
        let mut response = (status, [(CONTENT_TYPE, "application/problem+json")], body).into_response();
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        } else if status == StatusCode::TOO_MANY_REQUESTS {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}
