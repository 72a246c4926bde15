//! Recovery tags of Nova servers. Masakari's and instanceha's tags are read too, so they need not be rewritten.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumfence_machine::{Doubt, NovaState, Outcome, Restart, Rules, TagsWork};
use tokio::time::{Instant, timeout, timeout_at};

use super::messages::{Aggregate, Aggregates, Image, ImageProperties, OneImage, OneServer, Server};
use super::session::Error;
use super::{Nova, to_outcome};
use crate::order::Consent;

/// The last microversion that proxies Glance, Cinder and Neutron. A server shows only the properties of its image that
/// Nova understands.
pub(super) const WITH_PROXIES: &str = "compute 2.35";

/// Time for the list of aggregates, and for all images of one host together; the rest of a survey needs its own.
const AGGREGATES_TIMEOUT: Duration = Duration::from_secs(10);
const IMAGES_TIMEOUT: Duration = Duration::from_secs(15);

/// Priority of an untagged server.
const PRIORITY_DEFAULT: u16 = 500;

/// Priority of a server with Masakari's key.
const PRIORITY_HA: u16 = 750;

/// The highest priority.
const PRIORITY_MAX: u16 = 1000;

/// A server's metadata, or its flavor's extra specs.
type Tags = BTreeMap<String, String>;

/// What was decided about a server, and by what.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Decided<T> {
    pub(super) value: T,
    pub(super) by: String,
}

impl Consent for Nova {
    async fn takes_part(&self, work: &TagsWork, rules: &Rules, deadline: Duration) -> Outcome<bool> {
        let read = async {
            let mut alone = match self.session.get::<OneServer>(&format!("/servers/{}", work.instance)).await {
                Ok(OneServer { server }) => match &server.host {
                    Some(host) if host.eq_ignore_ascii_case(work.host.as_str()) => [server],
                    Some(_) => return Ok(Some(true)),
                    None => return Err(Error::CellDown),
                },
                Err(error) if error.is_not_found() => return Ok(Some(true)),
                Err(error) => return Err(error),
            };
            self.read_inherited_tags(&mut alone, rules).await;
            let [server] = &alone;
            Ok((!server.tags_unread).then(|| exclusion(server, rules).value.is_none()))
        };
        match to_outcome("read tags", &work.host, timeout(deadline, read).await) {
            Outcome::Observed(said) => said.map_or(Outcome::Unknown(Doubt::Unreachable), Outcome::Observed),
            Outcome::Refused(refusal) => Outcome::Refused(refusal),
            Outcome::Unknown(doubt) => Outcome::Unknown(doubt),
        }
    }
}

impl Nova {
    /// If the rules ask for it, reads image and aggregate tags for the servers that no more specific tag decides.
    /// Returns a read error, if there was one.
    ///
    /// What cannot be read fails no survey: Nova answers 500 for an image with certain properties, so one tenant could stop the
    /// recovery of all. Aggregates have their own time for the same reason.
    pub(super) async fn read_inherited_tags(&self, servers: &mut [Server], rules: &Rules) -> Option<String> {
        let is_open =
            |server: &&mut Server| direct_decision(&server.metadata, &server.flavor.extra_specs, rules).is_none();
        let open: Vec<&mut Server> = servers.iter_mut().filter(is_open).collect();
        if open.is_empty() || !rules.ask_images_and_aggregates {
            return None;
        }
        let (listed, mut read_error) = (self.session.get::<Aggregates>("/os-aggregates"), None);
        let slack = self.session.meter.slack();
        let aggregates =
            in_time("the list of aggregates", listed, Instant::now() + AGGREGATES_TIMEOUT + slack / 4, &mut read_error)
                .await;
        let (until, mut images) = (Instant::now() + IMAGES_TIMEOUT + slack / 2, BTreeMap::new());
        for server in open {
            let mut said = Ok(None);
            if let Image::Some { id } = &server.image {
                if !images.contains_key(id) {
                    let tags = in_time(&format!("image {id}"), self.image(id), until, &mut read_error).await;
                    images.insert(id.clone(), tags);
                }
                said = images[id].as_ref().map(|tags| evacuable("the image's property", tags)).ok_or("its image");
            }
            if said == Ok(None) {
                let listed = aggregates.as_ref().ok_or("its host's aggregates");
                said = listed.map(|listed| decided_by_aggregates(server, &listed.aggregates));
            }
            server.tags_unread = said.is_err();
            server.surroundings =
                said.unwrap_or_else(|what| Some(Decided { value: None, by: format!("{what}, which cannot be read") }));
        }
        read_error
    }

    /// A deleted image has no tags.
    pub(super) async fn image(&self, id: &str) -> Result<ImageProperties, Error> {
        match self.session.get_in(Some(WITH_PROXIES), &format!("/images/{id}")).await {
            Ok(OneImage { image }) => Ok(image.metadata),
            Err(error) if error.is_not_found() => Ok(ImageProperties::default()),
            Err(error) => Err(error),
        }
    }
}

/// Awaits a read until the deadline, and records why it failed.
async fn in_time<T>(
    what: &str,
    read: impl Future<Output = Result<T, Error>>,
    until: Instant,
    read_error: &mut Option<String>,
) -> Option<T> {
    let why = match timeout_at(until, read).await {
        Ok(Ok(read)) => return Some(read),
        Ok(Err(error)) => error.with_causes(),
        Err(_) => "no answer came in time".into(),
    };
    tracing::warn!(what, why, "tags cannot be read, so it is unknown whether their servers opted in to recovery");
    read_error.get_or_insert_with(|| format!("{what}: {why}"));
    None
}

/// One aggregate that opts in is enough.
fn decided_by_aggregates(server: &Server, aggregates: &[Aggregate]) -> Option<Decided<Option<NovaState>>> {
    let of_host = aggregates.iter().filter(|row| server.host.as_deref().is_some_and(|host| row.has(host)));
    let said = |row: &Aggregate| evacuable(&format!("aggregate {}'s metadata", row.name.escape_debug()), &row.metadata);
    of_host.filter_map(said).min_by_key(|decided| decided.value.is_some())
}

/// Returns a server's priority on its host: servers of one project and group share the highest among them.
pub(super) fn priority_among(server: &Server, neighbours: &[Server], rules: &Rules) -> Decided<u16> {
    let own = priority(&server.metadata, rules);
    let Some(its) = group(&server.metadata) else { return own };
    let is_member = |other: &&Server| {
        other.tenant_id == server.tenant_id && group(&other.metadata).is_some_and(|group| group.value == its.value)
    };
    match neighbours.iter().filter(is_member).map(|other| priority(&other.metadata, rules).value).max() {
        Some(value) if value > own.value => Decided { value, by: format!("another server with {}", its.by) },
        Some(_) | None => own,
    }
}

/// Returns the name of the server's recovery group.
pub(super) fn group(metadata: &Tags) -> Option<Decided<String>> {
    let name = |text: &str| (!text.is_empty()).then(|| text.to_string());
    ["quorumfence:group", "instanceha:restart_group"].iter().find_map(|key| read(("metadata", metadata), key, name))
}

/// Returns a server's recovery priority; higher goes first.
///
/// `quorumfence:priority` and instanceha's `instanceha:restart_priority` are numbers up to 1000, and Masakari's key is a yes.
pub(super) fn priority(metadata: &Tags, rules: &Rules) -> Decided<u16> {
    let number = |text: &str| text.parse::<u16>().ok().map(|number| number.min(PRIORITY_MAX));
    let metadata = ("metadata", metadata);
    read(metadata, "quorumfence:priority", number)
        .or_else(|| read(metadata, "instanceha:restart_priority", number))
        .or_else(|| read(metadata, &rules.metadata_key, |text| is_yes(text).then_some(PRIORITY_HA)))
        .unwrap_or_else(|| Decided { value: PRIORITY_DEFAULT, by: "no tag".into() })
}

/// Returns why a server is excluded from recovery, if it is. The first match wins: our tag, the segment's rule,
/// Masakari's key, then instanceha's on the flavor, the image and an aggregate.
pub(super) fn exclusion(server: &Server, rules: &Rules) -> Decided<Option<NovaState>> {
    let further = || server.surroundings.clone();
    direct_decision(&server.metadata, &server.flavor.extra_specs, rules).or_else(further).unwrap_or_else(|| Decided {
        value: Some(NovaState::NotOptedIn),
        by: format!("the segment's evacuate_all_instances=false, and no metadata {}", rules.metadata_key),
    })
}

/// Returns the decision, if it needs no further request to Nova.
fn direct_decision(metadata: &Tags, extra_specs: &Tags, rules: &Rules) -> Option<Decided<Option<NovaState>>> {
    let policy = |text: &str| match text {
        "ignore" => Some(Some(NovaState::OptedOut)),
        "restart" => Some(None),
        _ => None,
    };
    let all = || Decided { value: None, by: "the segment's evacuate_all_instances=true".into() };
    read(("metadata", metadata), "quorumfence:policy", policy)
        .or_else(|| rules.evacuate_all_instances.then(all))
        .or_else(|| read(("metadata", metadata), &rules.metadata_key, parse_opt_in))
        .or_else(|| read(("the flavor's extra spec", extra_specs), "evacuable", parse_opt_in))
}

fn evacuable(place: &str, tags: &ImageProperties) -> Option<Decided<Option<NovaState>>> {
    read((place, &[("evacuable".into(), tags.evacuable.clone()?)].into()), "evacuable", parse_opt_in)
}

/// Any value that is not true counts as false.
fn parse_opt_in(text: &str) -> Option<Option<NovaState>> {
    Some((!is_yes(text)).then_some(NovaState::NotOptedIn))
}

/// Returns whether a server is restarted when it crashes: as for [`exclusion`], with the rules for that, and without the flavor.
pub(super) fn restarts(metadata: &Tags, rules: &Rules) -> bool {
    let (evacuate_all_instances, metadata_key) = (rules.process_all_instances, rules.restart_metadata_key.clone());
    let rules = Rules { evacuate_all_instances, metadata_key, ..Rules::default() };
    direct_decision(metadata, &Tags::new(), &rules).is_some_and(|decided| decided.value.is_none())
}

/// Returns the number of restart attempts that a server asks for.
pub(super) fn restart_attempts(server: &Server) -> Option<u32> {
    let text = server.metadata.get("quorumfence:max-restart-attempts")?;
    let attempts = text.trim().parse().ok().filter(|attempts| *attempts <= Restart::OWN_ATTEMPTS_MAX);
    if attempts.is_none() {
        tracing::warn!(
            instance = server.id,
            ?text,
            "its quorumfence:max-restart-attempts is no number from 0 to {}, so its segment's counts",
            Restart::OWN_ATTEMPTS_MAX
        );
    }
    attempts
}

/// Returns whether a server has a local disk that its owner would rather lose than have the server stay off (rule 33 in
/// deploy/docs/safety.md).
///
/// Data is at stake, so only the exact value counts, and only on the server: flavors and images have other owners. Where
/// the segment gives up all disks, any other value keeps them.
pub(super) fn gives_up_disks(server: &Server, by_segment: bool) -> bool {
    server.has_local_disk()
        && server.metadata.get("quorumfence:local-disk").map_or(by_segment, |word| word == "rebuild")
}

/// Parses one tag. Its value comes from a tenant, and ends up on an operator's terminal.
fn read<T>((place, tags): (&str, &Tags), key: &str, meaning: impl Fn(&str) -> Option<T>) -> Option<Decided<T>> {
    let text = tags.get(key)?.trim();
    Some(Decided { value: meaning(text)?, by: format!("{place} {key}={}", text.escape_debug()) })
}

/// Parses a boolean as OpenStack does (`oslo_utils.strutils`).
fn is_yes(text: &str) -> bool {
    ["1", "t", "true", "on", "y", "yes"].contains(&text.trim().to_ascii_lowercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(tags: &[(&str, &str)]) -> BTreeMap<String, String> {
        tags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
    }

    fn tagged(metadata: &[(&str, &str)], flavor: &[(&str, &str)]) -> Server {
        let mut server = super::super::tests::server("cmp-1", "active", None);
        (server.metadata, server.flavor.extra_specs) = (tags(metadata), tags(flavor));
        server
    }

    #[test]
    fn a_group_goes_as_soon_as_its_first_and_takes_no_other_projects_servers_along() {
        let (ours, theirs) = (("quorumfence:group", "shop"), ("instanceha:restart_group", "shop"));
        let servers = [
            tagged(&[ours, ("quorumfence:priority", "900")], &[]),
            tagged(&[theirs], &[]),
            Server { tenant_id: "another".into(), ..tagged(&[ours], &[]) },
            tagged(&[("quorumfence:group", "batch"), theirs], &[]),
            tagged(&[], &[]),
        ];
        let decided = servers.each_ref().map(|server| priority_among(server, &servers, &Rules::default()));
        assert_eq!(
            decided.each_ref().map(|decided| decided.value),
            [900, 900, PRIORITY_DEFAULT, PRIORITY_DEFAULT, PRIORITY_DEFAULT]
        );
        assert_eq!(decided[1].by, "another server with metadata instanceha:restart_group=shop");
    }

    #[test]
    fn disks_are_given_up_by_the_owners_very_word_alone() {
        let gives_up = |metadata: &[(&str, &str)], flavor: &[(&str, &str)]| {
            gives_up_disks(&Server { image: Image::Some { id: "155d900f".into() }, ..tagged(metadata, flavor) }, false)
        };
        let tag = |word| [("quorumfence:local-disk", word)];
        assert!(gives_up(&tag("rebuild"), &[]));
        assert!(!gives_up(&[("quorumfence:policy", "restart"), ("HA_Enabled", "True")], &tag("rebuild")));
        for word in ["skip", "true", "no rebuild", ""] {
            assert!(!gives_up(&tag(word), &[]), "{word}");
        }
        let on_a_volume = Server { image: Image::None(String::new()), ..tagged(&tag("rebuild"), &[]) };
        assert!(!gives_up_disks(&on_a_volume, true), "it has none to lose");
        let in_segment = |tags: &[_]| {
            gives_up_disks(&Server { image: Image::Some { id: "155d900f".into() }, ..tagged(tags, &[]) }, true)
        };
        assert_eq!([in_segment(&[]), in_segment(&tag("keep"))], [true, false]);
    }

    #[test]
    fn our_word_counts_before_instancehas_and_masakaris() {
        let priority = |all: &[(&str, &str)]| priority(&tags(all), &Rules::default()).value;
        let (ours, instanceha, masakari) =
            (("quorumfence:priority", "10"), ("instanceha:restart_priority", "900"), ("HA_Enabled", "True"));
        assert_eq!(priority(&[ours, instanceha, masakari]), 10);
        assert_eq!(priority(&[instanceha, masakari]), 900);
        assert_eq!(priority(&[masakari]), PRIORITY_HA);
        assert_eq!(
            priority(&[("HA_Enabled", "no"), ("quorumfence:priority", "soon")]),
            PRIORITY_DEFAULT,
            "a typo says nothing"
        );
        assert_eq!(priority(&[("quorumfence:priority", "9999")]), PRIORITY_MAX);
    }

    #[test]
    fn a_server_stays_only_when_its_owner_says_so() {
        let stays = |key, value| exclusion(&tagged(&[(key, value)], &[]), &Rules::default()).value;
        assert_eq!(stays("quorumfence:policy", "ignore"), Some(NovaState::OptedOut));
        assert_eq!((stays("quorumfence:policy", "restart"), stays("HA_Enabled", "False")), (None, None));
    }

    #[test]
    fn where_not_all_are_evacuated_the_first_tag_decides_and_is_named() {
        let rules = Rules { evacuate_all_instances: false, metadata_key: "keep".into(), ..Rules::default() };
        let check = |metadata: &[(&str, &str)], flavor: &[(&str, &str)], value, by: &str| {
            assert_eq!(exclusion(&tagged(metadata, flavor), &rules), Decided { value, by: by.into() });
        };
        let (out, evacuable) = (Some(NovaState::NotOptedIn), [("evacuable", "true")]);
        check(&[("quorumfence:policy", "restart"), ("keep", "no")], &[], None, "metadata quorumfence:policy=restart");
        check(&[("quorumfence:policy", "typo"), ("keep", " Yes")], &[], None, "metadata keep=Yes");
        check(&[("keep", "n\no")], &evacuable, out, "metadata keep=n\\no");
        check(&[], &evacuable, None, "the flavor's extra spec evacuable=true");
        check(&[("HA_Enabled", "True")], &[], out, "the segment's evacuate_all_instances=false, and no metadata keep");
        assert_eq!(
            priority(&tags(&[("keep", "1")]), &rules),
            Decided { value: PRIORITY_HA, by: "metadata keep=1".into() }
        );
    }
}
