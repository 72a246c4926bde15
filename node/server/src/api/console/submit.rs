//! Requests that change something: forms and buttons.

use std::sync::{Arc, OnceLock};

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorumfence_machine::text::shell_word;
use quorumfence_machine::{Millis, Role};
use quorumfence_node_client::client::secret;
use quorumfence_node_client::operation::Outcome;
use quorumfence_node_client::operation::access::CreateJoinToken;
use quorumfence_node_client::view::fence_test::Tested;
use quorumfence_node_client::{Exit, Failure};
use serde_json::Value;
use tokio::sync::oneshot;

use super::form::{Form, confirmation};
use super::forms::Build;
use super::page::{self, ActionKind, Block, FormView, Page, Tone, sentence};
use super::pages::PageRequest;
use super::{not_found, session};
use crate::api::web::actions::devices;
use crate::api::web::call::{Call, Parameters};
use crate::api::web::playground::Fault;
use crate::api::web::{self, status_of};

const STALE: &str = "Somebody changed this after you opened the form, so nothing was saved.";

pub(super) async fn show(request: PageRequest, build: Build) -> Response {
    if let Some(refusal) = refuse_reader(&request) {
        return refusal;
    }
    match build(&request) {
        Ok(mut form) => {
            if request.uri.path() == "/cluster/arm" {
                form.intro.extend(super::forms::cluster::arming_preview(&request).await);
            }
            let revision = form.revision();
            request.render(StatusCode::OK, form_page(form, revision, Vec::new()))
        }
        Err(failure) => request.respond(Err(failure)),
    }
}

pub(super) async fn act(mut request: PageRequest, body: Body, build: Build) -> Response {
    let typed = match accept(&request, body, true).await {
        Ok(typed) => typed,
        Err(refusal) => return *refusal,
    };
    request.web.expire_snapshot().await;
    request.snapshot = request.web.snapshot(&request.session.user).await;
    let mut form = match build(&request) {
        Ok(form) => form,
        Err(failure) => return request.respond(Err(failure)),
    };
    let revision = form.revision();
    // Saving now would undo a change that this user has not seen.
    if typed.get("revision").map_or("", String::as_str) != revision {
        return request.render(StatusCode::CONFLICT, stale_page(form, &typed));
    }
    let Some(values) = form.fill(&typed) else {
        let errors = vec!["Nothing was saved. Correct the marked fields.".into()];
        return request.render(StatusCode::BAD_REQUEST, form_page(form, revision, errors));
    };
    if form.is_edit && values.keys().all(|key| key == "reason") {
        return finish(&request, "nothing was changed", &form.back).await;
    }

    let request_id = typed.get("request").cloned().unwrap_or_else(secret);
    let call = call(&request, &format!("{} {values:?} {request_id}", request.uri.path()));
    let unconfirmed = Arc::new(OnceLock::new());
    // A form that is always dangerous has had its name typed.
    let call = if form.is_dangerous() { call } else { confirming(call, &typed, Arc::clone(&unconfirmed)) };
    match (form.act)(call, Value::Object(values)).await {
        Ok(Outcome::Committed(change)) => finish(&request, &change.message, &form.back).await,
        Ok(Outcome::DryRun(_)) => unreachable!("forms make no dry run"),
        Err(failure) => {
            form.fields.extend(unconfirmed.get().map(|name| confirmation(name)));
            request.render(status_of(&failure), failure_page(form, revision, &failure))
        }
    }
}

/// Refuses an operation that asks for a name which was not typed, and puts that name into `unconfirmed`.
fn confirming(call: Call, typed: &Parameters, unconfirmed: Arc<OnceLock<String>>) -> Call {
    let answer = typed.get("confirm").cloned().unwrap_or_default();
    call.asking(move |name, consequences| {
        if answer.trim() == name {
            return Ok(());
        }
        unconfirmed.get_or_init(|| name.into());
        Err(Failure::new(Exit::Held, format!("Nothing is saved yet. {consequences} Type {name} below, exactly.")))
    })
}

fn stale_page(mut form: Form, typed: &Parameters) -> Page {
    let revision = form.revision();
    if !form.is_edit {
        form.fill(typed);
        return form_page(form, revision, vec![STALE.into(), "Look again first.".into()]);
    }
    // What was typed is named, but not put back: saving it unseen would undo the other change.
    let mut yours = Vec::new();
    for field in form.fields.iter().filter(|field| !field.is_secret()) {
        let value = field.typed(typed);
        if value != field.value {
            yours.push(format!("{}: {value}", field.label));
        }
    }
    let advice = format!("The fields show the present values. You had: {}", yours.join("; "));
    form_page(form, revision, vec![STALE.into(), advice])
}

fn failure_page(mut form: Form, revision: String, failure: &Failure) -> Page {
    let first = if form.mark_invalid_field(failure) {
        "Nothing was saved. Correct the marked field."
    } else {
        &failure.message
    };
    let errors = std::iter::once(first).chain(failure.causes.iter().map(String::as_str));
    form_page(form, revision, errors.map(sentence).collect())
}

fn form_page(form: Form, revision: String, errors: Vec<String>) -> Page {
    let view = FormView {
        is_dangerous: form.is_dangerous(),
        submit: if form.is_edit { "Save".into() } else { form.title.clone() },
        hidden: [("revision", revision), ("request", secret())],
        intro: form.intro,
        fields: form.fields,
        back: form.back,
        errors,
    };
    Page { is_still: true, ..Page::new(form.title, vec![Block::new("", page::Body::Form(view))]) }
}

fn call(request: &PageRequest, identity: &str) -> Call {
    Call::new(&request.web, request.session.user.clone(), request.parameters.clone(), identity.as_bytes(), false)
}

fn refuse_reader(request: &PageRequest) -> Option<Response> {
    let why = "You are logged in read-only, so you cannot change anything. Ask an operator.";
    (!request.session.user.is_operator()).then(|| request.refuse(StatusCode::FORBIDDEN, why, &[]))
}

/// Returns the fields of a request that this session's own page has sent.
async fn accept(request: &PageRequest, body: Body, needs_operator: bool) -> Result<Parameters, Box<Response>> {
    let bytes = web::body(body).await.map_err(|(status, why)| request.refuse(status, &why, &[]))?;
    let typed: Parameters = form_urlencoded::parse(&bytes).into_owned().collect();
    if request.is_cross_site || !typed.get("csrf").is_some_and(|token| request.session.has_csrf(token)) {
        let why =
            "This request did not come from a page of your present login, so nothing was done. Open the form again.";
        return Err(request.refuse(StatusCode::FORBIDDEN, why, &[]).into());
    }
    refuse_reader(request).filter(|_| needs_operator).map_or(Ok(typed), |refusal| Err(refusal.into()))
}

async fn finish(request: &PageRequest, message: &str, back: &str) -> Response {
    request.web.expire_snapshot().await;
    ([session::notice(&request.web, &sentence(message))], session::redirect(&request.web, back)).into_response()
}

pub(super) async fn read_devices(request: PageRequest, body: Body) -> Response {
    if let Err(refusal) = accept(&request, body, true).await {
        return *refusal;
    }
    let page = devices::read_power(&mut call(&request, "")).await.and_then(Tested::list).map(|tests| {
        let host = request.parameter("host");
        let is_whole = |level| tests.iter().filter(|test| test.level == level).all(|test| test.fenceable);
        let can_fence = tests.iter().any(|test| is_whole(test.level));
        let causes = Vec::from_iter(tests.iter().filter_map(Tested::cause)).join(" ");
        Page {
            badges: vec![if can_fence { Tone::Ok.cell("can be fenced") } else { Tone::Bad.cell("cannot be fenced") }],
            actions: vec![ActionKind::Look.to(format!("Back to {host}"), format!("/hosts/{host}"))],
            is_still: true,
            ..Page::new(
                format!("Fence test of {host}"),
                vec![Block::listing("Nothing was switched", &tests).footer(causes)],
            )
        }
    });
    request.respond(page)
}

/// Makes a join token for one agent, and says how to use it.
pub(super) async fn add_host(request: PageRequest, body: Body) -> Response {
    if let Err(refusal) = accept(&request, body, true).await {
        return *refusal;
    }
    let creation = CreateJoinToken { role: Role::Agent, ttl: Millis(3_600_000), uses: 1 };
    let page = creation.run(&mut call(&request, &secret()).context("")).await.and_then(|(_, created)| {
        let peers = request.snapshot.members.iter().filter_map(|member| member.peer.as_ref());
        let controllers = String::from_iter(peers.map(|peer| format!(" --controller {}", shell_word(&peer.address))));
        let token = quorumfence_node_client::view::required_field(created)?.token;
        let steps = vec![
            (
                "Install the package on the new host, and run this there as root. The token works once, within an hour, and is not shown again.".into(),
                format!("echo {token} | quorumfence agent join --token-file -{controllers} --enable"),
            ),
            ("It then appears in 'quorumfence host list' as not enrolled. Open it, choose Enrol, and add its BMC.".into(), String::new()),
        ];
        Ok(Page { is_still: true, ..Page::new("Add host", vec![Block::new("", page::Body::Steps(steps))]) })
    });
    request.respond(page)
}

pub(super) async fn break_demo(request: PageRequest, body: Body) -> Response {
    if let Err(refusal) = accept(&request, body, true).await {
        return *refusal;
    }
    let subject = request.parameter("subject");
    let fault = match request.parameter("fault") {
        "cut-power" => subject.parse().ok().map(Fault::CutPower),
        "isolate" => subject.parse().ok().map(Fault::Isolate),
        "kill-guest" => subject.parse().ok().map(Fault::KillGuest),
        "kill-leader" => Some(Fault::KillLeader),
        "repair" => Some(Fault::Repair),
        _ => None,
    };
    let Some((demo, fault)) = request.web.playground.as_ref().zip(fault) else {
        return request.respond(Err(not_found("page")));
    };
    let (reply, done) = oneshot::channel();
    let done = if demo.try_send((fault, reply)).is_ok() { done.await.ok() } else { None };
    match done.unwrap_or_else(|| Err("the demo is busy; try again".into())) {
        Ok(message) => finish(&request, &message, "/").await,
        Err(why) => request.respond(Err(Failure::new(Exit::Conflict, why))),
    }
}

pub(super) async fn log_out(request: PageRequest, body: Body) -> Response {
    if let Err(refusal) = accept(&request, body, false).await {
        return *refusal;
    }
    request.session.log_out(&request.web).await
}
