//! Request and response bodies of Keystone and Nova, with only the fields that the driver uses.

use std::collections::BTreeMap;

use quorumfence_machine::NovaState;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::clouds::{Login, Named};
use super::tags::Decided;

/// A login request. It holds a plaintext secret, so it is built just before sending and never logged.
#[derive(Serialize)]
pub(super) struct LoginRequest {
    auth: Auth,
}

#[derive(Serialize)]
struct Auth {
    identity: Identity,
    #[serde(skip_serializing_if = "Option::is_none")]
    scope: Option<Scope>,
}

#[derive(Serialize)]
struct Identity {
    methods: [&'static str; 1],
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<PasswordLogin>,
    #[serde(skip_serializing_if = "Option::is_none")]
    application_credential: Option<CredentialLogin>,
}

#[derive(Serialize)]
struct PasswordLogin {
    user: User,
}

#[derive(Serialize)]
struct User {
    #[serde(flatten)]
    who: Reference,
    password: String,
}

#[derive(Serialize)]
#[serde(untagged)]
enum CredentialLogin {
    Id { id: String, secret: String },
    Name { name: String, user: Reference, secret: String },
}

#[derive(Serialize)]
struct Scope {
    project: Reference,
}

/// Keystone's reference to a user or a project.
#[derive(Serialize)]
#[serde(untagged)]
enum Reference {
    Id { id: String },
    Name { name: String, domain: Domain },
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Domain {
    Id(String),
    Name(String),
}

impl LoginRequest {
    pub(super) fn of(login: &Login) -> Self {
        let text = |secret: &crate::secret::Secret| String::from_utf8_lossy(secret.expose()).into_owned();
        let by = |credential| Identity {
            methods: ["application_credential"],
            password: None,
            application_credential: Some(credential),
        };
        let (identity, scope) = match login {
            Login::Credential { id, secret } => {
                (by(CredentialLogin::Id { id: id.clone(), secret: text(secret) }), None)
            }
            Login::NamedCredential { name, user, secret } => {
                (by(CredentialLogin::Name { name: name.clone(), user: user.into(), secret: text(secret) }), None)
            }
            Login::Password { user, password, project } => {
                let login = PasswordLogin { user: User { who: user.into(), password: text(password) } };
                let identity = Identity { methods: ["password"], password: Some(login), application_credential: None };
                (identity, Some(Scope { project: project.into() }))
            }
        };
        Self { auth: Auth { identity, scope } }
    }
}

impl From<&Named> for Reference {
    fn from(named: &Named) -> Self {
        match named {
            Named::Id(id) => Self::Id { id: id.clone() },
            Named::Name { name, domain_id: Some(domain), .. } => {
                Self::Name { name: name.clone(), domain: Domain::Id(domain.clone()) }
            }
            Named::Name { name, domain, .. } => Self::Name { name: name.clone(), domain: Domain::Name(domain.clone()) },
        }
    }
}

#[derive(Deserialize)]
pub(super) struct TokenEnvelope<T> {
    pub(super) token: T,
}

/// The owner, roles and expiry of a token.
#[derive(Deserialize)]
pub(super) struct TokenInfo {
    pub(super) user: NamedOnly,
    #[serde(default)]
    pub(super) roles: Vec<NamedOnly>,
    pub(super) expires_at: Option<String>,
    pub(super) application_credential: Option<CredentialInfo>,
}

#[derive(Deserialize)]
pub(super) struct CredentialInfo {
    /// Absent where the credential may call everything.
    pub(super) access_rules: Option<Vec<AccessRule>>,
}

#[derive(Deserialize)]
pub(super) struct AccessRule {
    pub(super) path: String,
}

/// A user, with its domain, or a role.
#[derive(Deserialize)]
pub(super) struct NamedOnly {
    #[serde(default)]
    pub(super) id: String,
    pub(super) name: String,
    #[serde(default)]
    pub(super) domain: Option<DomainName>,
}

#[derive(Deserialize)]
pub(super) struct DomainName {
    pub(super) name: String,
}

#[derive(Deserialize)]
pub(super) struct TokenBody {
    #[serde(default)]
    pub(super) catalog: Vec<CatalogEntry>,
}

#[derive(Deserialize)]
pub(super) struct CatalogEntry {
    #[serde(rename = "type")]
    pub(super) kind: String,
    #[serde(default)]
    pub(super) name: String,
    pub(super) endpoints: Vec<Endpoint>,
}

#[derive(Deserialize)]
pub(super) struct Endpoint {
    #[serde(rename = "region_id")]
    pub(super) region: Option<String>,
    pub(super) interface: String,
    pub(super) url: String,
}

/// An error body of Nova or Keystone. Its top-level key differs from error to error.
#[derive(Debug, Default)]
pub(super) struct ErrorBody {
    pub(super) name: String,
    pub(super) message: String,
    /// Whether the body names Keystone. A service that cannot check a token does so, in JSON, HTML or plain text.
    pub(super) blames_keystone: bool,
}

#[derive(Deserialize)]
struct Explanation {
    message: String,
}

impl ErrorBody {
    pub(super) fn of(body: &[u8]) -> Self {
        let explained = serde_json::from_slice::<BTreeMap<String, Explanation>>(body);
        let first = explained.ok().and_then(|named| named.into_iter().next());
        let (name, message) = first.map(|(name, why)| (name, why.message)).unwrap_or_default();
        Self { name, message, blames_keystone: String::from_utf8_lossy(body).contains("Keystone") }
    }
}

/// A page of a list. Each resource uses its own key.
pub(super) trait Page: for<'de> Deserialize<'de> {
    type Row;
    /// Returns whether there is another page behind this one.
    fn has_next(&self) -> bool;
    fn rows(self) -> Vec<Self::Row>;
    /// Returns the pagination marker of a row.
    fn marker(row: &Self::Row) -> &str;
}

#[derive(Deserialize)]
pub(super) struct Services {
    pub(super) services: Vec<ComputeHost>,
}

/// A `nova-compute` service. If its cell is down, Nova returns only its name.
#[derive(Deserialize)]
pub(super) struct ComputeHost {
    pub(super) id: Option<String>,
    pub(super) host: String,
    #[serde(default)]
    pub(super) status: String,
    #[serde(default)]
    pub(super) disabled_reason: Option<String>,
    /// Its last heartbeat.
    #[serde(default)]
    pub(super) updated_at: Option<String>,
    /// Whether Nova takes it for `up` or `down`.
    #[serde(default)]
    pub(super) state: String,
    #[serde(default)]
    pub(super) forced_down: bool,
    /// Its program; some lists have other services than `nova-compute` too.
    #[serde(default)]
    pub(super) binary: String,
    #[serde(default)]
    pub(super) zone: Option<String>,
}

#[derive(Serialize)]
pub(super) struct MarkDown {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) status: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) disabled_reason: Option<String>,
    pub(super) forced_down: bool,
}

#[derive(Deserialize)]
pub(super) struct Servers {
    servers: Vec<Server>,
    #[serde(default, rename = "servers_links")]
    next: Vec<IgnoredAny>,
}

#[derive(Deserialize)]
pub(super) struct OneServer {
    pub(super) server: Server,
}

/// A server. If its cell is down, Nova omits most fields.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Server {
    pub(super) id: String,
    #[serde(default)]
    pub(super) name: String,
    #[serde(default)]
    pub(super) tenant_id: String,
    /// An empty text where the server boots from a volume.
    #[serde(default)]
    pub(super) image: Image,
    #[serde(default)]
    pub(super) flavor: Flavor,
    #[serde(default)]
    pub(super) metadata: BTreeMap<String, String>,
    #[serde(rename = "OS-EXT-SRV-ATTR:host")]
    pub(super) host: Option<String>,
    #[serde(rename = "OS-EXT-STS:vm_state")]
    pub(super) vm_state: Option<String>,
    #[serde(rename = "OS-EXT-STS:task_state")]
    pub(super) task_state: Option<String>,
    #[serde(rename = "OS-EXT-STS:power_state")]
    pub(super) power_state: Option<u32>,
    #[serde(rename = "OS-EXT-SRV-ATTR:root_device_name")]
    pub(super) root_device: Option<String>,
    #[serde(default, rename = "os-extended-volumes:volumes_attached")]
    pub(super) volumes: Vec<AttachedVolume>,
    #[serde(rename = "OS-EXT-AZ:availability_zone")]
    pub(super) zone: Option<String>,
    /// The zone that its owner asked for, from microversion 2.96 on.
    pub(super) pinned_availability_zone: Option<String>,
    /// Its addresses, by network.
    #[serde(default)]
    pub(super) addresses: BTreeMap<String, IgnoredAny>,
    /// Only where a single server is read, from microversion 2.71 on.
    pub(super) server_groups: Option<Vec<String>>,
    /// Whether it names an image although its root disk is a volume, if that was read.
    #[serde(skip)]
    pub(super) boots_from_volume: bool,
    /// Its last fault; present only in ERROR.
    #[serde(default)]
    pub(super) fault: Option<Fault>,
    /// The decision from the tags of its image and its host's aggregates, if those were read.
    #[serde(skip)]
    pub(super) surroundings: Option<Decided<Option<NovaState>>>,
    /// Whether those tags would decide but could not be read.
    #[serde(skip)]
    pub(super) tags_unread: bool,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct AttachedVolume {
    #[serde(default)]
    pub(super) id: String,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct Fault {
    #[serde(default)]
    pub(super) message: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Flavor {
    /// Its second disk, in GB. It is made on the host, also for a server that boots from a volume.
    #[serde(default)]
    pub(super) ephemeral: u64,
    /// Its memory, in MiB.
    #[serde(default)]
    pub(super) ram: u64,
    #[serde(default)]
    pub(super) vcpus: u64,
    /// Its root disk, in GB.
    #[serde(default)]
    pub(super) disk: u64,
    /// In MiB; some microversions write an empty text for none.
    #[serde(default)]
    pub(super) swap: serde_json::Value,
    #[serde(default)]
    pub(super) extra_specs: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(untagged)]
pub(super) enum Image {
    None(String),
    Some {
        #[serde(default)]
        id: String,
    },
    Other(IgnoredAny),
}

impl Default for Image {
    fn default() -> Self {
        Self::Other(IgnoredAny)
    }
}

impl Page for Servers {
    type Row = Server;
    fn has_next(&self) -> bool {
        !self.next.is_empty()
    }
    fn rows(self) -> Vec<Server> {
        self.servers
    }
    fn marker(row: &Server) -> &str {
        &row.id
    }
}

#[derive(Deserialize)]
pub(super) struct Migrations {
    migrations: Vec<Migration>,
    #[serde(default, rename = "migrations_links")]
    next: Vec<IgnoredAny>,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct Migration {
    pub(super) id: u64,
    #[serde(default)]
    pub(super) uuid: String,
    pub(super) instance_uuid: String,
    pub(super) status: String,
    #[serde(default, rename = "migration_type")]
    pub(super) kind: String,
    #[serde(default)]
    pub(super) source_compute: Option<String>,
    #[serde(default)]
    pub(super) dest_compute: Option<String>,
    /// In ISO 8601, so texts compare like times.
    #[serde(default)]
    pub(super) created_at: Option<String>,
}

impl Page for Migrations {
    type Row = Migration;
    fn has_next(&self) -> bool {
        !self.next.is_empty()
    }
    fn rows(self) -> Vec<Migration> {
        self.migrations
    }
    fn marker(row: &Migration) -> &str {
        &row.uuid
    }
}

#[derive(Deserialize)]
pub(super) struct Groups {
    pub(super) server_groups: Vec<Group>,
}

#[derive(Deserialize)]
pub(super) struct Group {
    pub(super) id: String,
    #[serde(default)]
    pub(super) members: Vec<String>,
    /// From microversion 2.64 on. Before that, `policies` has it.
    pub(super) policy: Option<String>,
    #[serde(default)]
    pub(super) policies: Vec<String>,
    #[serde(default)]
    pub(super) rules: GroupRules,
}

#[derive(Default, Deserialize)]
pub(super) struct GroupRules {
    pub(super) max_server_per_host: Option<u64>,
}

#[derive(Deserialize)]
pub(super) struct Aggregates {
    pub(super) aggregates: Vec<Aggregate>,
}

#[derive(Deserialize)]
pub(super) struct Aggregate {
    pub(super) id: u64,
    #[serde(default)]
    pub(super) name: String,
    pub(super) hosts: Vec<String>,
    pub(super) availability_zone: Option<String>,
    #[serde(default)]
    pub(super) metadata: ImageProperties,
}

impl Aggregate {
    pub(super) fn has(&self, host: &str) -> bool {
        self.hosts.iter().any(|name| name.eq_ignore_ascii_case(host))
    }
}

#[derive(Deserialize)]
pub(super) struct OneImage {
    pub(super) image: Tagged,
}

#[derive(Deserialize)]
pub(super) struct Tagged {
    #[serde(default)]
    pub(super) metadata: ImageProperties,
}

/// The keys that are read of an image, or of an aggregate. An image's other properties need not be strings.
#[derive(Default, Deserialize)]
pub(super) struct ImageProperties {
    pub(super) evacuable: Option<String>,
    pub(super) hw_tpm_version: Option<IgnoredAny>,
}

#[derive(Serialize)]
pub(super) struct Evacuate {
    pub(super) evacuate: Target,
}

/// The same for API 2.13, the last in which the caller states that the disk is shared. Later versions look for it on
/// the new host, and recreate it if it is missing.
#[derive(Serialize)]
pub(super) struct EvacuateWithDisk {
    pub(super) evacuate: OnSharedStorage,
}

#[derive(Serialize)]
pub(super) struct OnSharedStorage {
    #[serde(rename = "onSharedStorage")]
    pub(super) is_shared: bool,
    #[serde(flatten)]
    pub(super) target: Target,
}

#[derive(Clone, Serialize)]
pub(super) struct Target {
    /// Without one the scheduler chooses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) host: Option<String>,
}
