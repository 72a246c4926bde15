//! Operations on tokens, certificates, keys and notification targets.

use quorumfence_machine::{
    AuthorityStep, CertificatesEnd, Change, IntegrationChange, IntegrationId, JoinTokenId, KeyStep, Millis, Role,
};
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use sha2::{Digest, Sha256};

use super::{Context, Outcome, RequestIds, canonical_text};
use crate::client::{Client, mutation, secret};
use crate::view::certificate::holder;
use crate::view::join_token::{Created, token};
use crate::{Failure, rpc};

/// Creates a join token.
#[derive(Debug, Clone)]
pub struct CreateJoinToken {
    pub role: Role,
    pub ttl: Millis,
    pub uses: u32,
}

impl CreateJoinToken {
    /// Also returns the token, unless it is a dry run.
    pub async fn run(self, context: &mut Context) -> Result<(Outcome, Option<Created>), Failure> {
        let Self { role, ttl, uses } = self;
        if context.is_dry_run() {
            // No real id is like this one, because they are hexadecimal.
            let id = "xxxxxxxx".parse().expect("letters are a name");
            context.commit(Change::JoinTokenCreate { id, secret_hash: [0; 32], role, life: ttl, uses }).await?;
            return Ok((context.done("")?, None));
        }
        let name = match role {
            Role::Controller => "controller",
            Role::Agent => "agent",
            Role::Operator => "operator",
            Role::ReadOnly => "read-only",
        };
        context.identity = Some(format!("token create {name} {} {uses}", ttl.0).into());
        let chosen = context.mutation("token").await?.request;
        let request = pb::TokenCreateRequest {
            // The secret comes from a fresh id, or a retry could recreate a revoked token after its record expired.
            mutation: Some(mutation("")),
            remembered_as: (!matches!(context.ids, RequestIds::Fresh)).then_some(chosen),
            role: pb::Role::from(role).into(),
            life_ms: ttl.0,
            uses,
        };
        let token = token(rpc!(context.client.change, token_create, request)?)?;
        let created = Created { id: token.id.clone(), role: name, uses, ttl_ms: ttl.0, token: token.expose() };
        Ok((context.done(format!("join token {} created", token.id))?, Some(created)))
    }
}

/// Creates an API token. It has no dry run.
#[derive(Debug, Clone)]
pub struct CreateApiToken {
    pub id: IntegrationId,
    pub read_only: bool,
    pub ttl: Millis,
}

impl CreateApiToken {
    /// Returns the token, of which the cluster gets only the hash.
    pub async fn run(self, client: &mut Client, reason: &str) -> Result<String, Failure> {
        let token = format!("qfa_{}", secret());
        let request = pb::ApiTokenCreateRequest {
            mutation: Some(mutation(reason)),
            id: self.id.into(),
            secret_hash: hash(&token).into(),
            read_only: self.read_only,
            life_ms: self.ttl.0,
        };
        rpc!(client.change, api_token_create, request).map(|_| token)
    }
}

/// Returns what the log keeps of a token.
pub fn hash(token: &str) -> [u8; 32] {
    Sha256::digest(token).into()
}

/// How the name of a person who logs in by single sign-on begins. No certificate has such a name.
pub const SSO_PREFIX: &str = "sso:";

/// Parses what can be revoked: a member, or a person of single sign-on such as `sso:anna.operator`.
pub fn revocable(text: &str) -> Result<Peer, String> {
    match text.rsplit_once('.').filter(|_| text.starts_with(SSO_PREFIX)) {
        Some((name, "operator")) => Ok(Peer::Operator(name.into())),
        Some((name, "reader")) => Ok(Peer::Reader(name.into())),
        _ => text.parse().map_err(|error: quorumfence_node_pki::identity::Error| error.to_string()),
    }
}

/// Ends a credential or a notification target.
#[derive(Debug, Clone)]
pub enum Revoke {
    JoinToken(JoinTokenId),
    ApiToken(IntegrationId),
    NotifyTarget(IntegrationId),
    Certificates(Peer),
    /// The certificate authority from before a rotation.
    OldAuthority,
}

impl Revoke {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        let (message, change) = match self {
            Self::JoinToken(id) => (format!("join token {id} is revoked"), Change::JoinTokenRevoke { id }),
            Self::ApiToken(id) => (format!("{id} is revoked"), Change::Integration(IntegrationChange::TokenRevoke(id))),
            Self::NotifyTarget(id) => {
                (format!("{id} is removed"), Change::Integration(IntegrationChange::TargetRemove(id)))
            }
            Self::Certificates(member) => return revoke_certificates(context, member).await,
            Self::OldAuthority => return retire_authority(context).await,
        };
        context.commit(change).await?;
        context.done(message)
    }
}

async fn revoke_certificates(context: &mut Context, member: Peer) -> Result<Outcome, Failure> {
    let consequences = match &member {
        // The log refuses this, and says what to do instead.
        Peer::Controller(_) => None,
        Peer::Agent(host) => {
            Some(format!("The controllers will reject the agent of {host} and its heartbeats until it joins again."))
        }
        Peer::Operator(name) | Peer::Reader(name) if name.starts_with(SSO_PREFIX) => {
            context.confirm(&member, &format!("The logins of {name} in this role end."))?;
            context
                .commit(Change::CertificatesEnd { of: member.clone().into(), end: CertificatesEnd::Refused })
                .await?;
            return context.done(format!("the logins of {member} have ended; only the provider can prevent a new one"));
        }
        Peer::Operator(name) | Peer::Reader(name) => Some(format!("{name} will have no access until they join again.")),
    };
    consequences.map_or(Ok(()), |consequences| context.confirm(&member, &consequences))?;
    // Only for a hint: a thief who exhausts this name's rate limit for lists must not block the revocation.
    let listed = rpc!(context.client.read, certificate_list, pb::ReadRequest { local: false });
    let is_unknown =
        listed.is_ok_and(|list| list.certificates.iter().all(|row| holder(row).is_ok_and(|other| other != member)));
    context.commit(Change::CertificatesEnd { of: member.clone().into(), end: CertificatesEnd::Refused }).await?;
    // Not every operator is in the log, so an unknown name may still be right.
    let doubt = if is_unknown { "; that name was not in 'quorumfence cert list', so check its spelling" } else { "" };
    context.done(format!("{member} is revoked{doubt}"))
}

async fn retire_authority(context: &mut Context) -> Result<Outcome, Failure> {
    let consequences =
        "Join tokens from before the rotation stop working, as does every operator context not used since then.";
    let cluster = context.client.cluster_name().to_string();
    context.confirm(cluster, consequences)?;
    // Any answer renews this operator's own certificate, whether or not the log knows the name.
    rpc!(context.client.read, authority_show, pb::ReadRequest { local: false })?;
    context.commit(Change::Authority(AuthorityStep::Retire)).await?;
    context.done("the old authority is no longer trusted; take a backup")
}

/// Has a member renew its certificate.
#[derive(Debug, Clone)]
pub struct RenewCertificate(pub Peer);

impl RenewCertificate {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        context.commit(Change::CertificatesEnd { of: self.0.clone().into(), end: CertificatesEnd::Renewed }).await?;
        context.done(format!("{} renews its certificate as soon as it receives the request", self.0))
    }
}

/// Adds a notification target, or replaces it as a whole.
#[derive(Debug, Clone)]
pub struct SetNotifyTarget(pub pb::NotifySetRequest);

impl SetNotifyTarget {
    /// It has no dry run.
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        assert!(!context.is_dry_run());
        let message = format!("notification target {} is set", self.0.id);
        let request = pb::NotifySetRequest { mutation: Some(context.mutation("target").await?), ..self.0 };
        context.at = rpc!(context.client.change, notify_set, request)?.at;
        context.done(message)
    }
}

/// Begins to use a new certificate authority: this one, or one that the leader creates.
#[derive(Debug, Clone)]
pub struct RotateAuthority(pub Option<pb::ClearAuthority>);

impl RotateAuthority {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        let certificate = self.0.as_ref().map_or("", |own| &own.ca_pem);
        context.identity = Some(canonical_text("authority rotate", &certificate).into());
        let mut request = pb::AuthorityRotateRequest { mutation: None, brought: self.0 };
        if !context.only_previews(Wish::AuthorityRotate(request.clone())).await? {
            request.mutation = Some(context.mutation("authority").await?);
            context.at = rpc!(context.client.change, authority_rotate, request)?.at;
        }
        context
            .done("the new authority is in use; take a backup. 'quorumfence authority show' lists who has yet to renew")
    }
}

/// Begins to replace the cluster key.
#[derive(Debug, Clone)]
pub struct RotateClusterKey;

impl RotateClusterKey {
    /// What an operator must know beforehand.
    pub const CONSEQUENCES: &str = "All logins to the console end, and all join tokens. A controller's directory that you have saved cannot \
                                    restore later backups, so save one again when the rotation has finished.";

    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        let cluster = context.client.cluster_name().to_string();
        context.confirm(cluster, Self::CONSEQUENCES)?;
        context.commit(Change::Key(KeyStep::Begin)).await?;
        context.done("the cluster key is being replaced; 'quorumfence cluster-key show' says when that has finished")
    }
}

/// Returns the interval of a notification target that is a heartbeat: the given one, or a minute.
pub fn heartbeat_interval(is_heartbeat: bool, every: Option<Millis>) -> Result<Option<u64>, Failure> {
    if every.is_some() && !is_heartbeat {
        return Err(
            Failure::new(crate::Exit::Usage, "only a target with the protocol heartbeat has an interval").at("everyMs")
        );
    }
    Ok(is_heartbeat.then(|| every.map_or(60_000, |every| every.0)))
}
