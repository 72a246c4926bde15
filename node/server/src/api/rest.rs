//! REST API: its routes. [`endpoint`] serves each one and describes it in the OpenAPI document.

mod endpoint;
mod events;
mod openapi;
mod reads;

use std::sync::Arc;

use axum::Router;
use axum::http::Method;
use quorumfence_node_client::view;

use self::endpoint::Api;
use super::web::Web;
use super::web::actions::{cluster, devices, findings, hosts, instances, placement, segments, targets};

pub(super) const PREFIX: &str = "/api/v1";

const POST: Method = Method::POST;
const PUT: Method = Method::PUT;
const PATCH: Method = Method::PATCH;
const DELETE: Method = Method::DELETE;

pub(super) fn routes(base: &str) -> Router<Arc<Web>> {
    let mut api = Api::default();
    of_cluster(&mut api);
    of_hosts(&mut api);
    of_policy(&mut api);
    of_placement(&mut api);
    of_access(&mut api);
    api.finish(base)
}

fn of_cluster(api: &mut Api) {
    api.read("/status", "Show the cluster's status", reads::all::<view::status::StatusView>);
    api.read("/doctor", "Check whether it is safe to arm", reads::doctor);
    api.read("/whatif", "Show what would follow if hosts died", reads::what_if);
    api.read("/incidents", "List incidents", reads::all::<view::incident::IncidentView>);
    api.read("/incidents/{incident}", "Show an incident", reads::incident);
    api.read("/downtime", "List each guest's downtime by month", reads::all::<view::downtime::DowntimeView>);
    api.read("/findings", "List findings", reads::all::<view::finding::FindingView>);
    api.change(PUT, "/findings/{code}/acceptance", "Accept a finding", findings::accept);
    api.change(DELETE, "/findings/{code}/acceptance", "Reopen a finding", findings::reopen);
    api.change(POST, "/arm", "Arm the cluster", cluster::arm);
    api.change(POST, "/disarm", "Disarm the cluster", cluster::disarm);
    api.change(POST, "/upgrade", "Raise the cluster version", cluster::upgrade);
    api.read("/settings", "Show the settings", reads::settings);
    api.change(PATCH, "/settings", "Change settings", cluster::set_settings);
    api.read("/members", "List the controllers", reads::all::<view::member::MemberView>);
    api.change(POST, "/members/{controller}", "Change a controller's role", cluster::change_member);
    api.change(POST, "/members/{controller}/lead", "Transfer the leadership", cluster::make_leader);
    api.read("/events", "List events", events::list);
    api.stream("/events/stream", "Follow events", events::follow);
    api.read("/fences", "List fences", reads::fences);
}

fn of_hosts(api: &mut Api) {
    api.read("/hosts", "List hosts", reads::all::<view::host::HostView>);
    api.read("/hosts/{host}", "Show a host", reads::host);
    api.read("/hosts/{host}/explanation", "Explain a host", reads::explain_host);
    api.change(PATCH, "/hosts/{host}", "Enrol a host or change its enrolment", hosts::enrol);
    api.change(DELETE, "/hosts/{host}", "Remove a host", hosts::remove);
    api.change(POST, "/hosts/{host}/release", "Take a host out of its segment", hosts::release);
    api.change(PUT, "/hosts/{host}/maintenance", "Start maintenance", hosts::start_maintenance);
    api.change(DELETE, "/hosts/{host}/maintenance", "End maintenance", hosts::end_maintenance);
    api.change(PUT, "/hosts/{host}/reserve", "Reserve a host or end that", hosts::reserve);
    api.change(DELETE, "/hosts/{host}/quarantine", "End a quarantine", hosts::end_quarantine);
    api.change(POST, "/hosts/{host}/recover-now", "End the wait after a partial failure", hosts::recover_now);
    api.change(POST, "/hosts/{host}/drain", "Start a drain", hosts::drain);
    api.read("/hosts/{host}/drain", "Show a host's last drain", reads::drain);
    api.change(POST, "/hosts/{host}/fence", "Fence a silent host", hosts::fence);
    api.change(DELETE, "/hosts/{host}/fence", "Cancel a fence or a drill", hosts::cancel);
    api.change(POST, "/hosts/{host}/confirm-dead", "Confirm that a host is off", hosts::confirm_dead);
    api.change(POST, "/hosts/{host}/power-on", "Power a host on", hosts::power_on);
    api.change(POST, "/hosts/{host}/power-off", "Power an empty host off", hosts::power_off);
    api.change(POST, "/hosts/{host}/power-status", "Read a host's power", reads::power);
    api.change(POST, "/hosts/{host}/fence-test", "Test a host's fencing devices", devices::test);
    api.change(POST, "/hosts/{host}/drill", "Start a fence drill", hosts::drill);
    api.change(POST, "/hosts/{host}/levels/{level}/vouch", "Vouch for a fencing level", devices::vouch);
    api.read("/devices", "List fencing devices", reads::devices);
    api.change(POST, "/hosts/{host}/devices", "Add a fencing device", devices::add);
    api.change(PATCH, "/hosts/{host}/devices/{device}", "Change a fencing device", devices::set);
    api.change(DELETE, "/hosts/{host}/devices/{device}", "Remove a fencing device", devices::remove);
}

fn of_policy(api: &mut Api) {
    api.read("/segments", "List segments", reads::all::<view::segment::SegmentView>);
    api.read("/segments/{segment}", "Show a segment", reads::segment);
    api.read("/segments/{segment}/recovery", "Show a segment's recovery rules", reads::recovery);
    api.change(POST, "/segments", "Create a segment", segments::create);
    api.change(PATCH, "/segments/{segment}", "Change a segment", segments::set);
    api.change(DELETE, "/segments/{segment}", "Delete a segment", segments::delete);
    api.read("/locations", "List locations", reads::all::<view::location::LocationView>);
    api.change(POST, "/locations", "Create a location", segments::create_location);
    api.change(PATCH, "/locations/{location}", "Change a location", segments::set_location);
    api.change(DELETE, "/locations/{location}", "Delete a location", segments::delete_location);
    api.read("/instances", "List instances", reads::instances);
    api.read("/instances/{instance}", "Show an instance", reads::instance);
    api.read("/instances/{instance}/explanation", "Explain an instance", reads::explain_instance);
    api.change(PATCH, "/instances/{instance}", "Change an instance's policy", instances::set);
    api.change(DELETE, "/instances/{instance}", "Forget an instance", instances::forget);
    api.change(POST, "/disk-confirmations", "Confirm the disks of restored instances", instances::confirm_disks);
    api.change(POST, "/instances/{instance}/define", "Correct the definition of an instance", instances::define);
    api.change(POST, "/instances/{instance}/start", "Start an instance", instances::start);
    api.change(POST, "/instances/{instance}/stop", "Stop an instance", instances::stop);
    api.change(POST, "/instances/{instance}/move", "Move an instance to another host", instances::migrate);
}

fn of_placement(api: &mut Api) {
    api.read("/rules", "List placement rules and start orders", reads::all::<view::rule::RuleView>);
    api.change(PUT, "/rules/{rule}", "Create or replace a rule", placement::set_rule);
    api.change(DELETE, "/rules/{rule}", "Delete a rule", placement::delete_rule);
    api.change(PUT, "/hosts/{host}/labels", "Set a host's labels", placement::set_labels);
    api.change(POST, "/hosts/{host}/restore", "Take a host's guests back to it", placement::restore);
    api.read("/hosts/{host}/restore", "Show a host's last restore", reads::restore);
    api.change(DELETE, "/hosts/{host}/relocation", "Cancel a drain or a restore", placement::cancel_relocation);
}

fn of_access(api: &mut Api) {
    api.read("/join-tokens", "List join tokens", reads::all::<view::join_token::JoinTokenView>);
    api.change(POST, "/join-tokens", "Create a join token", cluster::create_join_token);
    api.change(DELETE, "/join-tokens/{name}", "Revoke a join token", cluster::revoke_join_token);
    api.read("/api-tokens", "List API tokens", reads::all::<view::integration::ApiTokenView>);
    api.change(DELETE, "/api-tokens/{name}", "Revoke an API token", cluster::revoke_api_token);
    api.read("/certificates", "List certificates", reads::all::<view::certificate::CertificateView>);
    api.change(POST, "/certificates/{member}/revoke", "Revoke a member's certificates", cluster::revoke_certificates);
    api.change(POST, "/certificates/{member}/rotate", "Have a certificate renewed", cluster::rotate_certificates);
    api.read("/authority", "Show the certificate authority", reads::all::<view::authority::AuthorityView>);
    api.read("/cluster-key", "Show the cluster key's fingerprint", reads::all::<view::cluster_key::ClusterKeyView>);
    api.change(POST, "/cluster-key/rotate", "Replace the cluster key", cluster::rotate_key);
    api.read("/notify-targets", "List notification targets", reads::all::<view::integration::NotifyTargetView>);
    api.change(PUT, "/notify-targets/{name}", "Set a notification target", targets::set);
    api.change(DELETE, "/notify-targets/{name}", "Remove a notification target", targets::remove);
    api.change(POST, "/notify-targets/{name}/test", "Send a test notification", targets::send_test);
}
