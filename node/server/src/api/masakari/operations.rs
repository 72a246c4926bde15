//! Table of the authenticated operations, from which both the router and the OpenAPI document are built.

use std::sync::Arc;

use axum::handler::Handler;
use axum::http::{Method, StatusCode};
use axum::routing::{MethodFilter, MethodRouter, on};
use quorumfence_node_core::environment::Environment;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::{AppState, extensions, hosts, notifications, segments, vmoves};

/// Returns a type's schema and registers the schemas that it refers to.
pub(super) type Describe = fn(&mut SchemaGenerator) -> Schema;

/// One method on one path.
pub(super) struct Operation {
    pub(super) id: &'static str,
    pub(super) method: Method,
    /// Below the version, and the project where one is named.
    pub(super) path: &'static str,
    pub(super) summary: &'static str,
    pub(super) kind: Signature,
}

/// The request and response of an operation. Bodies hold their one value under `key`.
pub(super) enum Signature {
    List { key: &'static str, row: Describe, filters: Option<&'static [&'static str]> },
    Show { key: &'static str, row: Describe },
    Write { key: &'static str, row: Describe, fields: Describe, required: &'static [&'static str], status: StatusCode },
    Delete,
}

impl Signature {
    /// A paged list with these filter parameters.
    fn list<T: JsonSchema>(key: &'static str, filters: &'static [&'static str]) -> Self {
        Self::List { key, row: SchemaGenerator::subschema_for::<T>, filters: Some(filters) }
    }

    fn show<T: JsonSchema>(key: &'static str) -> Self {
        Self::Show { key, row: SchemaGenerator::subschema_for::<T> }
    }

    fn write<F: JsonSchema, T: JsonSchema>(
        key: &'static str,
        required: &'static [&'static str],
        status: StatusCode,
    ) -> Self {
        let (row, fields) = (SchemaGenerator::subschema_for::<T>, SchemaGenerator::subschema_for::<F>);
        Self::Write { key, row, fields, required, status }
    }
}

/// An operation and its handler.
pub(super) type Route<E> = (Operation, MethodRouter<Arc<AppState<E>>>);

fn route<E: Environment, T: 'static>(
    (method, path): (Method, &'static str),
    (id, summary): (&'static str, &'static str),
    kind: Signature,
    answer: impl Handler<T, Arc<AppState<E>>>,
) -> Route<E> {
    let filter = MethodFilter::try_from(method.clone()).expect("it is one of HTTP's own");
    (Operation { id, method, path, summary, kind }, on(filter, answer))
}

pub(super) fn all<E: Environment>() -> impl Iterator<Item = Route<E>> {
    of_segments().into_iter().chain(of_hosts()).chain(of_notifications()).chain(of_extensions())
}

fn of_segments<E: Environment>() -> [Route<E>; 5] {
    use segments::{Fields, View, create, delete, list, show, update};
    let (all, one) = ("/segments", "/segments/{segment}");
    let listed = Signature::list::<View>("segments", &["recovery_method", "service_type", "enabled"]);
    let made =
        Signature::write::<Fields, View>("segment", &["name", "recovery_method", "service_type"], StatusCode::CREATED);
    let changed = Signature::write::<Fields, View>("segment", &[], StatusCode::OK);
    [
        route((Method::GET, all), ("listSegments", "Failover segments"), listed, list::<E>),
        route((Method::POST, all), ("createSegment", "Makes a segment"), made, create::<E>),
        route((Method::GET, one), ("showSegment", "One segment"), Signature::show::<View>("segment"), show::<E>),
        route((Method::PUT, one), ("changeSegment", "Changes a segment; it keeps its name"), changed, update::<E>),
        route(
            (Method::DELETE, one),
            ("deleteSegment", "Deletes a segment without hosts"),
            Signature::Delete,
            delete::<E>,
        ),
    ]
}

fn of_hosts<E: Environment>() -> [Route<E>; 5] {
    use hosts::{Fields, View, create, delete, list, show, update};
    let (all, one) = ("/segments/{segment}/hosts", "/segments/{segment}/hosts/{host}");
    let listed =
        Signature::list::<View>("hosts", &["type", "name", "control_attributes", "reserved", "on_maintenance"]);
    let made = Signature::write::<Fields, View>("host", &["name", "type", "control_attributes"], StatusCode::CREATED);
    let changed = Signature::write::<Fields, View>("host", &[], StatusCode::OK);
    let puts = "Puts a host, whose agent has joined the cluster, into a segment";
    let takes = "Takes a host out of its segment, and its fencing levels with it";
    [
        route((Method::GET, all), ("listHosts", "Hosts of a segment"), listed, list::<E>),
        route((Method::POST, all), ("createHost", puts), made, create::<E>),
        route((Method::GET, one), ("showHost", "One host"), Signature::show::<View>("host"), show::<E>),
        route((Method::PUT, one), ("changeHost", "Changes a host; it keeps its name"), changed, update::<E>),
        route((Method::DELETE, one), ("deleteHost", takes), Signature::Delete, delete::<E>),
    ]
}

fn of_notifications<E: Environment>() -> [Route<E>; 5] {
    use notifications::{Fields, View, create, list, show};
    let (all, one) = ("/notifications", "/notifications/{notification}");
    let (all_vmoves, one_vmove) =
        ("/notifications/{notification}/vmoves", "/notifications/{notification}/vmoves/{vmove}");
    let listed = Signature::list::<View>("notifications", &["status", "type", "source_host_uuid", "generated-since"]);
    let taken = Signature::write::<Fields, View>("notification", &[], StatusCode::ACCEPTED);
    let shown = Signature::show::<View>("notification");
    let moves = Signature::list::<vmoves::View>("vmoves", &["status", "type"]);
    let moved = Signature::show::<vmoves::View>("vmove");
    let reports = "Reports about a host. It is evidence: a quorum of controllers looks for itself";
    [
        route((Method::GET, all), ("listNotifications", "What monitors have reported"), listed, list::<E>),
        route((Method::POST, all), ("createNotification", reports), taken, create::<E>),
        route((Method::GET, one), ("showNotification", "One, and what was done about it"), shown, show::<E>),
        route(
            (Method::GET, all_vmoves),
            ("listVMoves", "Where the instances of the host went"),
            moves,
            vmoves::list::<E>,
        ),
        route((Method::GET, one_vmove), ("showVMove", "One instance's way"), moved, vmoves::show::<E>),
    ]
}

fn of_extensions<E: Environment>() -> [Route<E>; 2] {
    use extensions::{Extension, list, show};
    let listed = Signature::List { key: "extensions", row: SchemaGenerator::subschema_for::<Extension>, filters: None };
    let shown = Signature::show::<Extension>("extension");
    [
        route((Method::GET, "/extensions"), ("listExtensions", "Extensions"), listed, list),
        route((Method::GET, "/extensions/{alias}"), ("showExtension", "One extension"), shown, show),
    ]
}
