//! The OpenAPI 3.1 document, made of the list of operations and of the types that they read and write.
//!
//! `proto/openapi/masakari.json` is a copy for offline use, and shows changes to the contract in a diff.
//! `QUORUMFENCE_BLESS=1 ./deploy/cargo.sh test --workspace --lib openapi` regenerates it.

use std::collections::BTreeMap;

use axum::http::{Method, StatusCode};
use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator, json_schema as object};

use super::discovery::Microversion;
use super::extensions::aliases;
use super::fault::FaultBody;
use super::operations::{Operation, Signature};
use super::schema::flag_spellings;

/// Unauthenticated operations: path, id and summary.
const OPEN: [(&str, &str, &str); 4] = [
    ("/", "versions", "Which versions there are"),
    ("/v1", "version", "What the version speaks"),
    ("/healthcheck", "healthcheck", "Whether this controller answers"),
    ("/openapi.json", "openapi", "This document"),
];

/// Path parameters that the response to a write supplies: the response's key, the parameter and the field.
const NAMED_IN: [(&str, &str, &str); 4] = [
    ("segment", "segment", "uuid"),
    ("host", "segment", "failover_segment_id"),
    ("host", "host", "uuid"),
    ("notification", "notification", "notification_uuid"),
];

/// Separate schemas for requests and responses: a nullable field may be omitted, but is always returned.
struct Types {
    read: SchemaGenerator,
    written: SchemaGenerator,
}

/// Returns the text of the document.
pub(super) fn document(operations: &[Operation]) -> String {
    let settings = SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
    let (read, written) = (settings.clone().for_deserialize(), settings.for_serialize());
    let mut types = Types { read: read.into_generator(), written: written.into_generator() };
    let mut paths: BTreeMap<String, BTreeMap<String, Schema>> = BTreeMap::new();
    for (path, id, summary) in OPEN {
        let responses = object!({ "200": { "description": summary } });
        let get = object!({ "operationId": id, "summary": summary, "security": [], "responses": responses });
        paths.entry(path.into()).or_default().insert("get".into(), get);
    }
    for operation in operations {
        let (method, described) =
            (operation.method.as_str().to_lowercase(), describe(operation, operations, &mut types));
        paths.entry(format!("/v1{}", operation.path)).or_default().insert(method, described);
    }
    let fault = object!({
        "description": "One key that says what kind of fault it is, such as badRequest or conflictingRequest.",
        "type": "object",
        "minProperties": 1,
        "maxProperties": 1,
        "additionalProperties": types.written.subschema_for::<FaultBody<'_>>(),
    });
    let mut schemas = types.read.take_definitions(true);
    schemas.extend(types.written.take_definitions(true));
    let document = object!({
        "openapi": "3.1.0",
        "info": {
            "title": "Quorumfence: the Masakari v1 API",
            "version": Microversion::NEWEST.to_string(),
            "description": "OpenStack's Instance HA API as Quorumfence speaks it. Every path below /v1 exists below /v1/{project_id} too.",
        },
        "security": [{ "token": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "token": { "type": "apiKey", "in": "header", "name": "X-Auth-Token" } },
            "parameters": shared_parameters(),
            "responses": { "Fault": { "description": "Why there is no other answer.", "content": content(&fault) } },
            "schemas": schemas,
        },
    });
    serde_json::to_string_pretty(&document).expect("its keys are words, and no value fails") + "\n"
}

fn describe(operation: &Operation, all: &[Operation], types: &mut Types) -> Schema {
    let shared = |name: &str| object!({ "$ref": format!("#/components/parameters/{name}") });
    let mut parameters: Vec<Schema> = names_in(operation.path).chain(["version"]).map(shared).collect();
    let mut described = object!({ "operationId": operation.id, "summary": operation.summary });
    let (status, answer) = match &operation.kind {
        Signature::List { key, row, filters } => {
            if let Some(filters) = filters {
                parameters.extend(["limit", "marker", "sort_key", "sort_dir"].map(shared));
                parameters.extend(filters.iter().map(|name| filter(name)));
            }
            let rows = object!({ "type": "array", "items": row(&mut types.written) });
            (StatusCode::OK, object!({ "description": "One page.", "content": under(key, &rows) }))
        }
        Signature::Show { key, row } => {
            (StatusCode::OK, object!({ "description": "As it is.", "content": under(key, &row(&mut types.written)) }))
        }
        Signature::Write { key, row, fields, required, status } => {
            let fields = object!({ "allOf": [fields(&mut types.read)], "required": required });
            described
                .insert("requestBody".into(), object!({ "required": true, "content": under(key, &fields) }).into());
            let content = under(key, &row(&mut types.written));
            let links = if operation.method == Method::POST { links(key, all) } else { BTreeMap::new() };
            (*status, object!({ "description": "It is committed.", "content": content, "links": links }))
        }
        Signature::Delete => (StatusCode::NO_CONTENT, object!({ "description": "It is gone." })),
    };
    let fault = |status| (status, object!({ "$ref": "#/components/responses/Fault" }));
    let responses: BTreeMap<u16, Schema> = faults(operation).map(fault).chain([(status.as_u16(), answer)]).collect();
    described.insert("parameters".into(), parameters.into());
    described.insert("responses".into(), responses.into_iter().map(|(status, it)| (status.to_string(), it)).collect());
    described
}

/// Returns the statuses with which an operation may fail.
fn faults(operation: &Operation) -> impl Iterator<Item = u16> {
    let own: &[u16] = match operation.kind {
        Signature::List { .. } if names_in(operation.path).next().is_none() => &[],
        Signature::List { .. } | Signature::Show { .. } => &[404],
        Signature::Write { .. } => &[404, 409, 413, 504],
        Signature::Delete => &[404, 409, 504],
    };
    [400, 401, 403, 406, 415, 429, 503].into_iter().chain(own.iter().copied())
}

/// Returns links to the operations whose path parameters the response under `key` supplies, its own id among them.
fn links(key: &str, all: &[Operation]) -> BTreeMap<&'static str, Schema> {
    let field = |name: &'static str| {
        let (_, _, field) = NAMED_IN.iter().find(|(of, parameter, _)| (*of, *parameter) == (key, name))?;
        Some((name, format!("$response.body#/{key}/{field}")))
    };
    let link = |to: &Operation| {
        let parameters: BTreeMap<&str, String> = names_in(to.path).map(field).collect::<Option<_>>()?;
        parameters.contains_key(key).then(|| (to.id, object!({ "operationId": to.id, "parameters": parameters })))
    };
    all.iter().filter_map(link).collect()
}

fn names_in(path: &'static str) -> impl Iterator<Item = &'static str> {
    path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
}

fn filter(name: &str) -> Schema {
    let schema = match name {
        "enabled" | "reserved" | "on_maintenance" => object!({ "enum": flag_spellings() }),
        "generated-since" => object!({ "type": "string", "format": "date-time" }),
        _ => object!({ "type": "string" }),
    };
    object!({ "name": name, "in": "query", "schema": schema })
}

fn shared_parameters() -> Schema {
    let named = |name: &str| {
        let schema = object!({ "type": "string", "pattern": "^[0-9a-f-]{1,36}$" });
        object!({ "name": name, "in": "path", "required": true, "description": "Its uuid, or its id.", "schema": schema })
    };
    object!({
        "segment": named("segment"),
        "host": named("host"),
        "notification": named("notification"),
        "vmove": named("vmove"),
        "alias": { "name": "alias", "in": "path", "required": true, "schema": { "enum": aliases() } },
        "limit": { "name": "limit", "in": "query", "schema": { "type": "integer", "minimum": 0 } },
        "marker": {
            "name": "marker",
            "in": "query",
            "description": "The last row of the page before: its uuid or its id.",
            "schema": { "type": "string" },
        },
        "sort_key": filter("sort_key"),
        "sort_dir": { "name": "sort_dir", "in": "query", "schema": { "enum": ["asc", "desc"] } },
        "version": {
            "name": "OpenStack-API-Version",
            "in": "header",
            "description": "The microversion; the first one where none is named.",
            "schema": { "enum": Microversion::supported() },
        },
    })
}

fn under(key: &str, value: &Schema) -> Schema {
    content(
        &object!({ "type": "object", "properties": { key: value }, "required": [key], "additionalProperties": false }),
    )
}

fn content(schema: &Schema) -> Schema {
    object!({ "application/json": { "schema": schema } })
}

#[cfg(test)]
mod tests {
    use super::super::operations;
    use super::*;
    use crate::production::Production;

    #[test]
    fn the_copy_in_the_repository_is_what_the_code_says() {
        let path = "../../proto/openapi/masakari.json";
        let made = document(&operations::all::<Production>().map(|(operation, _)| operation).collect::<Vec<_>>());
        if std::env::var_os("QUORUMFENCE_BLESS").is_some_and(|value| value == "1") {
            std::fs::write(path, &made).unwrap();
        }
        assert!(
            std::fs::read_to_string(path).unwrap() == made,
            "write it anew as this file says, and read the difference"
        );
    }
}
