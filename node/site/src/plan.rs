//! Compares a site file with the cluster. Whatever is wrong in the file is found here, before anything changes.

mod hosts;
mod rules;

use std::collections::BTreeMap;
use std::fmt;

use quorumfence_machine::{Labels, NOTIFY_TARGETS_MAX, Rejected, Version};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::operation::fence::Vouch;
use quorumfence_node_client::operation::host::HostOperation;
use quorumfence_node_client::operation::location::LocationOperation;
use quorumfence_node_client::operation::rule::RuleOperation;
use quorumfence_node_client::operation::segment::SegmentOperation;
use quorumfence_node_client::operation::settings::SetSettings;
use quorumfence_node_client::operation::{Context, RequestIds};
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, rpc};
use quorumfence_proto::pb;
use serde::Serialize;

use crate::export::Current;
use crate::file::{Name, Settings, Site};
use crate::{Secrets, declaration, policy, refused};

/// What is to happen to an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Add,
    Change,
    Remove,
    /// It is not in the file, or has parts that are not, and stays.
    Keep,
    /// It cannot be applied yet.
    Wait,
}

/// An object in which the cluster differs from the file.
#[derive(Debug, Serialize)]
pub struct Item {
    /// `settings`, `location`, `segment`, `host`, `rule` or `notification`.
    pub kind: &'static str,
    pub name: String,
    pub action: Action,
    /// What changes, or what is waited for.
    pub changes: Vec<String>,
    /// Its parts that stay although the file lacks them.
    pub kept: Vec<String>,
    /// Whether all of its changes were made.
    pub applied: bool,
    /// Why they were not.
    pub error: Option<String>,
    #[serde(skip)]
    pub(crate) calls: Vec<Call>,
}

impl Printed for Item {
    const KIND: &'static str = "SiteChange";
}

/// One operation on the object of an item.
#[derive(Clone)]
pub(crate) enum Call {
    Settings(Box<SetSettings>),
    Location(LocationOperation),
    Segment(Box<SegmentOperation>),
    Declare(Box<pb::SiteHost>),
    Host(HostOperation),
    Labels(Labels),
    Rule(Box<RuleOperation>),
    /// With its own reason.
    Vouch(Vouch, String),
    SetTarget(Box<pb::NotifySetRequest>),
    RemoveTarget,
}

impl fmt::Debug for Call {
    /// Omits the requests, which hold secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Call")
    }
}

/// The differences between a file and the cluster, in the order in which they are applied.
#[derive(Debug)]
pub struct Plan {
    pub items: Vec<Item>,
    /// Whether nobody has armed or disarmed the cluster yet.
    pub never_armed: bool,
    pub(crate) prune: bool,
}

/// Which of the things that a file's lists lack are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    Nothing,
    /// The probes and fencing devices of its hosts.
    PartsOfHosts,
    All,
}

/// Collects the items of a plan, and what is wrong in the file.
struct Planner<'a> {
    site: &'a Site,
    secrets: &'a Secrets,
    current: &'a Current,
    prune: bool,
    merges: bool,
    items: Vec<Item>,
    mistakes: Vec<String>,
}

impl Plan {
    /// Changes nothing, and logs in to no device. `name` is what messages call the file.
    pub async fn of(
        client: &mut Client,
        name: &str,
        site: &Site,
        secrets: &Secrets,
        prune: bool,
    ) -> Result<Self, Failure> {
        Self::removing(client, name, site, secrets, if prune { Removal::All } else { Removal::PartsOfHosts }).await
    }

    /// As [`Self::of`], with every choice of what is removed.
    pub async fn removing(
        client: &mut Client,
        name: &str,
        site: &Site,
        secrets: &Secrets,
        removal: Removal,
    ) -> Result<Self, Failure> {
        let prune = removal == Removal::All;
        let merges = removal == Removal::Nothing;
        let current = Current::read(client).await?;
        if current.cluster.version < Version::GENERAL_DEVICES {
            return Err(Failure::of(Exit::Held, &Rejected::NeedsVersion(Version::GENERAL_DEVICES)));
        }
        if let Some(other) = site.cluster.as_ref().filter(|cluster| **cluster != current.cluster.name) {
            return Err(refused(
                name,
                vec![format!("it is for cluster {other}, and this is {}", current.cluster.name)],
            ));
        }
        let mut planner =
            Planner { site, secrets, current: &current, prune, merges, items: Vec::new(), mistakes: Vec::new() };
        planner.check_names();
        if planner.mistakes.is_empty() {
            planner.policy();
            planner.try_policy(client).await?;
            planner.targets(client).await?;
            planner.hosts(client).await?;
            planner.rules(client).await?;
            planner.undeclared_groups();
        }
        if !planner.mistakes.is_empty() {
            return Err(refused(name, planner.mistakes));
        }
        Ok(Self { items: planner.items, never_armed: current.never_armed, prune })
    }

    /// Returns how many objects are to be changed.
    pub fn pending(&self) -> usize {
        self.items.iter().filter(|item| !item.calls.is_empty()).count()
    }
}

impl Item {
    fn new(
        kind: &'static str,
        name: &impl fmt::Display,
        action: Action,
        changes: Vec<String>,
        calls: Vec<Call>,
    ) -> Self {
        Self { kind, name: name.to_string(), action, changes, kept: Vec::new(), applied: false, error: None, calls }
    }
}

fn add_or_change(exists: bool) -> Action {
    if exists { Action::Change } else { Action::Add }
}

impl Planner<'_> {
    fn mistake(&mut self, kind: &str, name: &Name, why: &str) {
        self.mistakes.push(format!("line {}: {kind} {name}: {why}", name.line));
    }

    /// Finds names that are declared twice, and references to segments and locations that will not exist.
    fn check_names(&mut self) {
        let (site, current) = (self.site, self.current);
        let locations = Vec::from_iter(site.locations.iter().flatten().map(|one| &one.name));
        let segments = Vec::from_iter(site.segments.iter().flatten().map(|one| &one.name));
        let hosts = Vec::from_iter(site.hosts.iter().flatten().map(|one| &one.name));
        let targets = Vec::from_iter(site.notifications.iter().flatten().map(|one| &one.name));
        let rules = Vec::from_iter(site.rules.iter().flatten().map(|one| &one.name));
        for (kind, names) in [
            ("location", &locations),
            ("segment", &segments),
            ("host", &hosts),
            ("rule", &rules),
            ("notification", &targets),
        ] {
            let mut lines = BTreeMap::new();
            for name in names {
                if let Some(first) = lines.insert(name.as_str(), name.line) {
                    self.mistake(kind, name, &format!("it is also on line {first}"));
                }
            }
        }
        let default = site.defaults.as_ref().and_then(|defaults| defaults.segment.as_ref());
        for name in site.hosts.iter().flatten().filter_map(|host| host.segment.as_ref()).chain(default) {
            let stays =
                !(self.prune && site.segments.is_some()) && current.segments.iter().any(|one| one.id == name.id());
            if !stays && !segments.contains(&name) {
                self.mistake("segment", name, "it is not declared; add it to 'segments'");
            }
        }
        for name in site.segments.iter().flatten().filter_map(|segment| segment.location.as_ref()) {
            let stays =
                !(self.prune && site.locations.is_some()) && current.locations.iter().any(|one| one.id == name.id());
            if !stays && !locations.contains(&name) {
                self.mistake("location", name, "it is not declared; add it to 'locations'");
            }
        }
        let bmc = site.defaults.as_ref().and_then(|defaults| defaults.bmc.as_ref());
        if bmc.is_some_and(|bmc| bmc.address.is_some() || bmc.level.is_some() || bmc.agent.is_some()) {
            self.mistakes.push("defaults: bmc: address, level and agent belong to a host's own device".into());
        }
    }

    fn policy(&mut self) {
        let (site, current) = (self.site, self.current);
        if let Some(declared) = &site.settings {
            let from = current.cluster.settings.clone();
            let changes = policy::differences(Some(&Settings::of(from.clone())), declared);
            if !changes.is_empty() {
                let call = Call::Settings(Box::new(SetSettings { from, values: declared.clone() }));
                self.items.push(Item::new("settings", &current.cluster.name, Action::Change, changes, vec![call]));
            }
        }
        let mut push = |kind, name: &Name, exists: bool, (described, call): (Vec<String>, Call)| {
            if !exists || !described.is_empty() {
                self.items.push(Item::new(kind, name, add_or_change(exists), described, vec![call]));
            }
        };
        for declared in site.locations.iter().flatten() {
            let known = current.locations.iter().find(|known| known.id == declared.name.id());
            push("location", &declared.name, known.is_some(), policy::location(declared, known));
        }
        for declared in site.segments.iter().flatten() {
            let known = current.segments.iter().find(|known| known.id == declared.name.id());
            push("segment", &declared.name, known.is_some(), policy::segment(declared, known));
        }
    }

    /// Has the leader check the operations so far, each segment's after that of its location.
    async fn try_policy(&mut self, client: &mut Client) -> Result<(), Failure> {
        let fresh = Context::new(client.clone(), "", RequestIds::Fresh).dry_run(true);
        let mut locations = BTreeMap::new();
        for item in &self.items {
            let segment = self
                .site
                .segments
                .iter()
                .flatten()
                .find(|one| item.kind == "segment" && one.name.as_str() == item.name);
            let location = segment.and_then(|segment| locations.get(segment.location.as_ref()?.as_str()));
            let mut context = location.unwrap_or(&fresh).clone();
            match item.run(&mut context, self.prune, false).await {
                Err(failure) if matches!(failure.exit, Exit::Usage | Exit::NotFound | Exit::Held | Exit::Conflict) => {
                    self.mistakes.push(format!("{} {}: {}", item.kind, item.name, failure.message));
                }
                tried => tried?,
            }
            if item.kind == "location" {
                locations.insert(item.name.as_str(), context);
            }
        }
        Ok(())
    }

    async fn targets(&mut self, client: &mut Client) -> Result<(), Failure> {
        let Some(targets) = &self.site.notifications else { return Ok(()) };
        let known = self.current.targets.iter().map(|known| known.id.clone());
        self.undeclared("notification", targets.iter().map(|target| &target.name), known, &Call::RemoveTarget);
        let kept = self.items.iter().filter(|item| item.kind == "notification" && item.action == Action::Keep).count();
        let total = targets.len() + kept;
        if total > NOTIFY_TARGETS_MAX {
            self.mistakes.push(format!(
                "notifications: the cluster would have {total} targets, and the limit is {NOTIFY_TARGETS_MAX}; take some \
                 out of the file, or remove those that it lacks with --prune"
            ));
            return Ok(());
        }
        for target in targets {
            let request = match declaration::target(target, self.secrets) {
                Ok(request) => request,
                Err(why) => {
                    self.mistake("notification", &target.name, &why);
                    continue;
                }
            };
            let asked = pb::SitePlanRequest { targets: vec![request.clone()], ..Default::default() };
            let difference = rpc!(client.read, site_plan, asked)?.targets.pop().unwrap_or_default();
            let action = add_or_change(self.current.targets.iter().any(|known| known.id == target.name.id()));
            if let Some(why) = difference.refusal {
                self.mistake("notification", &target.name, &why);
            } else if !difference.changes.is_empty() {
                let calls = vec![Call::SetTarget(Box::new(request))];
                self.items.push(Item::new("notification", &target.name, action, difference.changes, calls));
            }
        }
        Ok(())
    }

    /// Segments and locations go last, when their members have left them.
    fn undeclared_groups(&mut self) {
        let (site, current) = (self.site, self.current);
        if let Some(declared) = &site.segments {
            let known = current.segments.iter().map(|known| known.id.clone());
            self.undeclared(
                "segment",
                declared.iter().map(|one| &one.name),
                known,
                &Call::Segment(Box::new(SegmentOperation::Delete)),
            );
        }
        if let Some(declared) = &site.locations {
            let known = current.locations.iter().map(|known| known.id.clone());
            self.undeclared(
                "location",
                declared.iter().map(|one| &one.name),
                known,
                &Call::Location(LocationOperation::Delete),
            );
        }
    }

    /// Adds an item for each object that the file lacks.
    fn undeclared<'a, Id: fmt::Display>(
        &mut self,
        kind: &'static str,
        declared: impl Iterator<Item = &'a Name>,
        known: impl Iterator<Item = Id>,
        removal: &Call,
    ) {
        let declared = std::collections::BTreeSet::from_iter(declared.map(Name::as_str));
        for id in known {
            let name = id.to_string();
            if !declared.contains(name.as_str()) {
                let (action, calls) =
                    if self.prune { (Action::Remove, vec![removal.clone()]) } else { (Action::Keep, Vec::new()) };
                self.items.push(Item::new(kind, &name, action, Vec::new(), calls));
            }
        }
    }
}
