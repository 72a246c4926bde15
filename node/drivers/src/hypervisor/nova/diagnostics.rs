//! Nova diagnostics: checks the login's permissions and lists each host's servers, without changing anything.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::Method;
use quorumfence_machine::{InstanceId, NovaInstance, Rules};
use serde::de::IgnoredAny;
use tokio::time::timeout;

use super::messages::{Evacuate, Groups, MarkDown, Migrations, OneServer, Server, Servers, Services, Target};
use super::obstacles::{Obstacle, Obstacles};
use super::service::AddHost;
use super::session::Error;
use super::{Nova, User, instance, tags};
use crate::hypervisor::describe::one_line;
use crate::order::SendDeadline;

#[doc(hidden)]
pub use self::{AccessCheck as Trial, Diagnostics as Examination, LookupError as NotTold};

/// The id of no service, server or volume, and the name of no host.
pub(super) const NIL_UUID: &str = "00000000-0000-0000-0000-000000000000";

/// A list of a large cloud takes seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Why a server with an emulated TPM stays.
pub const TPM_STAYS: &str = "Nova evacuates no server with a vTPM";

/// Why a server with an encrypted volume is not counted as moving.
pub const ENCRYPTED_STAYS: &str =
    "it has an encrypted volume, and ends in ERROR unless Barbican gives its key to this login, which was not tested";

/// What a server loses whose owner gave up its disks.
pub const DISKS_GIVEN_UP: &str = "a disk that its new host does not reach is recreated and its data is lost, by metadata quorumfence:local-disk=rebuild or the segment's rebuild_local_disks";

/// The result of the diagnostics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Diagnostics {
    /// The logged-in user; `None` if the login failed.
    pub user: Option<User>,
    /// One check for each request that a recovery makes.
    pub access_checks: Vec<AccessCheck>,
    /// The hosts with a compute service, as far as Nova lists them.
    pub hosts: Vec<ComputeHost>,
    /// The servers whose flavor or image gives them an emulated TPM: Nova refuses to evacuate them.
    pub with_tpm: BTreeSet<InstanceId>,
    /// The servers that have an encrypted volume.
    pub encrypted: BTreeSet<InstanceId>,
    /// The servers whose owners gave up the disks on their hosts.
    pub giving_up_disks: BTreeSet<InstanceId>,
}

/// The result of checking one kind of request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessCheck {
    /// The request.
    pub what: &'static str,
    /// Why it would fail; `None` if it would succeed, or was not tested.
    pub why_not: Option<String>,
    /// Why it could not be tested; `None` if it was.
    pub untested: Option<String>,
    /// The segment rule that makes it necessary; `None` if every recovery needs it.
    pub only_for: Option<&'static str>,
}

impl AccessCheck {
    pub(super) fn passed(what: &'static str) -> Self {
        Self { what, why_not: None, untested: None, only_for: None }
    }

    pub(super) fn failed(what: &'static str, why: String) -> Self {
        Self { why_not: Some(why), ..Self::passed(what) }
    }

    pub(super) fn untested(what: &'static str, why: String) -> Self {
        Self { untested: Some(why), ..Self::passed(what) }
    }
}

/// A host with a compute service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ComputeHost {
    /// Its name, as Nova writes it.
    pub name: String,
    /// Whether Nova may place servers there.
    pub is_enabled: bool,
    /// What Nova has there.
    pub instances: Vec<NovaInstance>,
}

/// A server as Nova shows it.
#[derive(Debug)]
pub struct Found(Server);

impl Found {
    /// Returns the host that it is on, as Nova writes it.
    pub fn host(&self) -> Option<&str> {
        self.0.host.as_deref()
    }

    /// Returns whether its flavor gives it an emulated TPM.
    pub fn has_tpm(&self) -> bool {
        self.0.has_tpm()
    }

    /// Returns whether it is one of [`Diagnostics::giving_up_disks`].
    pub fn gives_up_disks(&self, rules: &Rules) -> bool {
        tags::gives_up_disks(&self.0, rules.rebuild_local_disks)
    }
}

/// How a survey would classify a server, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    /// The classification.
    pub instance: NovaInstance,
    /// The tag or rule that decides whether it takes part.
    pub part_by: String,
    /// The tag that decides its priority.
    pub priority_by: String,
}

/// Why a request to OpenStack failed.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct LookupError(#[from] Error);

impl LookupError {
    /// Returns the message with all its causes.
    pub fn with_causes(&self) -> String {
        self.0.with_causes()
    }
}

impl Nova {
    /// Lists the hosts of all compute services, as Nova writes them; `None` if it does not answer in time.
    pub async fn compute_services(&self, deadline: Duration) -> Option<Result<Vec<String>, String>> {
        let listed = timeout(deadline, self.session.get::<Services>("/os-services?binary=nova-compute")).await.ok()?;
        Some(
            listed
                .map(|listed| listed.services.into_iter().map(|row| row.host).collect())
                .map_err(|error| error.with_causes()),
        )
    }

    /// Returns whether the configuration turns the verification of certificates off.
    pub fn is_unverified(&self) -> bool {
        self.session.cloud().is_ok_and(|cloud| cloud.tls.is_unverified)
    }

    /// Reads one server; `None` where Nova has no such one.
    pub async fn find(&self, id: InstanceId) -> Result<Option<Found>, LookupError> {
        match self.session.get::<OneServer>(&format!("/servers/{id}")).await {
            Ok(OneServer { mut server }) => {
                self.read_root_disks(std::slice::from_mut(&mut server)).await?;
                Ok(Some(Found(server)))
            }
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns why the evacuation of a server would fail.
    ///
    /// # Errors
    /// If no obstacle was found, says which image or volume could not be read.
    pub async fn obstacle(&self, Found(server): &Found) -> Result<Option<Obstacle>, String> {
        let (mut obstacles, alone) = (Obstacles::default(), std::slice::from_ref(server));
        let read = obstacles.read_images(self, alone).await.and(obstacles.read_volumes(self, alone).await);
        match (obstacles.of(server), obstacles.unread(server), read) {
            (None, Some(unread), Err(error)) => Err(format!("{unread}: {}", one_line(&error.with_causes()))),
            (obstacle, ..) => Ok(obstacle),
        }
    }

    /// Returns what a survey under these rules would say of a server.
    pub async fn explain(&self, Found(server): &Found, rules: &Rules) -> Result<Explanation, LookupError> {
        let mut alone = [server.clone()];
        self.read_inherited_tags(&mut alone, rules).await;
        let [server] = &alone;
        let neighbours = match server.host.as_ref().filter(|_| tags::group(&server.metadata).is_some()) {
            Some(host) => self.servers_on(host).await?,
            None => Vec::new(),
        };
        let priority = tags::priority_among(server, &neighbours, rules);
        let instance = instance(server, rules, None, std::iter::empty()).ok_or(Error::CellDown)?;
        let instance = NovaInstance { priority: priority.value, ..instance };
        Ok(Explanation {
            instance: self.with_migration_history(instance, server, rules).await?,
            part_by: tags::exclusion(server, rules).by,
            priority_by: priority.by,
        })
    }

    /// Tries every request that a recovery makes. Mutating ones name a service or a host that does not exist.
    pub async fn examine(&self, rules: &Rules) -> Diagnostics {
        let mut access_checks = Vec::new();
        let login = self.session.own();
        let Some(user) = run_check(&mut access_checks, "log in", login).await.map(User::from) else {
            return Diagnostics { access_checks, ..Diagnostics::default() };
        };
        let services = self.session.get::<Services>("/os-services?binary=nova-compute");
        let services = run_check(&mut access_checks, "list the compute services", services).await;
        let servers = self.list::<Servers>("/servers/detail?all_tenants=1");
        let mut servers =
            run_check(&mut access_checks, "list the servers of all projects", servers).await.unwrap_or_default();
        let server = async { ignore_not_found(self.session.get::<OneServer>(&format!("/servers/{NIL_UUID}")).await) };
        run_check(&mut access_checks, "read a server", server).await;
        let evacuations = self.session.get::<Migrations>("/os-migrations?migration_type=evacuation&limit=1");
        run_check(&mut access_checks, "list evacuations", evacuations).await;
        let groups = self.session.get::<Groups>("/os-server-groups?all_projects=True&limit=1");
        // A recovery reads each server's own groups if this list fails, as it does while a cell is down.
        let groups =
            async { groups.await.map(drop).or_else(|error| if error.is_server_error() { Ok(()) } else { Err(error) }) };
        run_check(&mut access_checks, "list server groups", groups).await;
        run_check(&mut access_checks, "take a compute service for down", self.check_force_down()).await;
        self.check_evacuate(&mut access_checks, &servers).await;
        access_checks.extend(self.check_dependencies(TIMEOUT).await);
        access_checks.extend(self.check_attachment_removal().await);
        access_checks.extend(self.optional_checks().await);
        let (with_tpm, encrypted) = self.unmovable(&mut access_checks, &servers).await;

        // If they cannot be read, the servers are shown as staying.
        drop(timeout(TIMEOUT + self.session.meter.slack(), self.read_root_disks(&mut servers)).await);
        servers.sort_by(|one, other| one.host.cmp(&other.host));
        if rules.ask_images_and_aggregates {
            // Host by host, as in a recovery: each has its own timeout for images.
            let mut why_not = None;
            for of_host in servers.chunk_by_mut(|one, other| one.host == other.host) {
                why_not = why_not.or(self.read_inherited_tags(of_host, rules).await);
            }
            let (what, only_for) = ("read the tags of images and aggregates", Some("ask_images_and_aggregates"));
            access_checks.push(AccessCheck { why_not, only_for, ..AccessCheck::passed(what) });
        }
        let mut on: BTreeMap<String, Vec<NovaInstance>> = BTreeMap::new();
        for server in &servers {
            let known = server.host.as_ref().zip(instance(server, rules, None, std::iter::empty()));
            if let Some((host, instance)) = known {
                // If its migrations cannot be read it stays broken, and the checks show why.
                let looked = timeout(TIMEOUT, self.with_migration_history(instance.clone(), server, rules)).await;
                on.entry(host.clone()).or_default().push(looked.ok().and_then(Result::ok).unwrap_or(instance));
            }
        }
        let hosts = services.into_iter().flat_map(|listed| listed.services).map(|service| ComputeHost {
            instances: on.remove(&service.host).unwrap_or_default(),
            is_enabled: service.status == "enabled",
            name: service.host,
        });
        let giving_up_disks = ids_of(&servers, |server| tags::gives_up_disks(server, rules.rebuild_local_disks));
        Diagnostics { user: Some(user), access_checks, hosts: hosts.collect(), with_tpm, encrypted, giving_up_disks }
    }

    /// Returns the servers with an emulated TPM, and those with an encrypted volume. A recovery does not make these
    /// requests, so one that fails only leaves something untested.
    async fn unmovable(
        &self,
        access_checks: &mut Vec<AccessCheck>,
        servers: &[Server],
    ) -> (BTreeSet<InstanceId>, BTreeSet<InstanceId>) {
        let (mut reads, mut obstacles) = (Vec::new(), Obstacles::default());
        run_check(&mut reads, "find images that ask for a vTPM", obstacles.read_images(self, servers)).await;
        if servers.iter().any(|server| !server.volumes.is_empty()) {
            run_check(&mut reads, "find encrypted volumes", obstacles.list_volumes(self)).await;
        }
        access_checks
            .extend(reads.into_iter().filter_map(|read| Some(AccessCheck::untested(read.what, read.why_not?))));
        let with = |obstacle| ids_of(servers, |server| obstacles.of(server) == Some(obstacle));
        (with(Obstacle::Tpm), with(Obstacle::Encryption))
    }

    /// Tries the requests that only some segment rules need.
    async fn optional_checks(&self) -> Vec<AccessCheck> {
        let (mut of_aggregates, mut of_restarts) = (Vec::new(), Vec::new());
        run_check(&mut of_aggregates, "list aggregates", self.session.get::<IgnoredAny>("/os-aggregates")).await;
        // Their numbers begin with 1.
        let (to, order) =
            ((&Method::POST, "/os-aggregates/0/action"), AddHost { add_host: Target { host: Some(NIL_UUID.into()) } });
        let added =
            async { ignore_not_found(self.session.change(to, None, &order, &SendDeadline::new(|| true)).await) };
        run_check(&mut of_aggregates, "add a host to an aggregate", added).await;
        let path = format!("/servers/{NIL_UUID}/os-instance-actions");
        let actions = async { ignore_not_found(self.session.get::<IgnoredAny>(&path).await) };
        run_check(&mut of_restarts, "read what was done to a server", actions).await;
        let mut of_tags = Vec::new();
        run_check(&mut of_tags, "read an image", self.image(NIL_UUID)).await;
        let only_for = |rule, access_checks: Vec<AccessCheck>| {
            access_checks.into_iter().map(move |trial| AccessCheck { only_for: Some(rule), ..trial })
        };
        only_for("add_reserved_host_to_aggregate", of_aggregates)
            .chain(only_for("restart_instances", of_restarts))
            .chain(only_for("ask_images_and_aggregates", of_tags))
            .collect()
    }

    async fn check_force_down(&self) -> Result<(), Error> {
        let mark = MarkDown { status: None, disabled_reason: None, forced_down: true };
        let path = format!("/os-services/{NIL_UUID}");
        ignore_not_found(self.session.change((&Method::PUT, &path), None, &mark, &SendDeadline::new(|| true)).await)
    }

    /// Nova looks the server up, then applies its policy, and then refuses a target that does not exist. So this takes a
    /// real server, and changes nothing.
    async fn check_evacuate(&self, access_checks: &mut Vec<AccessCheck>, servers: &[Server]) {
        const WHAT: &str = "evacuate a server";
        let server = servers.iter().find(|server| server.host.is_some());
        let path = format!("/servers/{}/action", server.map_or(NIL_UUID, |server| &server.id));
        let order = Evacuate { evacuate: Target { host: Some(NIL_UUID.into()) } };
        let was_authorized = async {
            match self.session.change((&Method::POST, &path), None, &order, &SendDeadline::from(true)).await {
                Err(Error::Status { why, .. }) if why.name == "itemNotFound" => {
                    Ok(server.is_some() && why.message.contains(NIL_UUID))
                }
                answer => answer.map(|()| true),
            }
        };
        if run_check(access_checks, WHAT, was_authorized).await == Some(false) {
            access_checks.pop();
            let why = "Nova applies its policy only to a server that exists, and none was found";
            access_checks.push(AccessCheck::untested(WHAT, why.into()));
        }
    }
}

/// An id that is no UUID is in no list of instances either.
fn ids_of(servers: &[Server], is_meant: impl Fn(&Server) -> bool) -> BTreeSet<InstanceId> {
    servers.iter().filter(|server| is_meant(server)).filter_map(|server| server.id.parse().ok()).collect()
}

/// Treats "not found" as success.
fn ignore_not_found<T>(answer: Result<T, Error>) -> Result<(), Error> {
    match answer {
        Ok(_) => Ok(()),
        Err(error) if error.is_not_found() => Ok(()),
        Err(error) => Err(error),
    }
}

/// Awaits a request and records its result as a check.
async fn run_check<T>(
    access_checks: &mut Vec<AccessCheck>,
    what: &'static str,
    answer: impl Future<Output = Result<T, Error>>,
) -> Option<T> {
    let (answer, why_not) = match timeout(TIMEOUT, answer).await {
        Ok(Ok(answer)) => (Some(answer), None),
        Ok(Err(error)) => (None, Some(error.with_causes())),
        Err(_) => (None, Some(format!("no answer within {} s", TIMEOUT.as_secs()))),
    };
    access_checks.push(AccessCheck { why_not, ..AccessCheck::passed(what) });
    answer
}
