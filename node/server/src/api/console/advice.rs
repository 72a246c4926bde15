//! Advice in the console: a command becomes a link to the page or form that does the same.

use quorumfence_machine::health::{AdvicePart, Finding, Remedy, Subject};
use quorumfence_machine::{HostId, InstanceId, SegmentId};

use super::page::encoded;

/// How a quoted command begins.
const OPENING: &str = "'quorumfence ";

/// A text that may name commands.
#[derive(Debug, Clone)]
pub(super) enum Help {
    /// A finding's advice. Only its remedies become links, whatever its words say.
    Advice(Vec<AdvicePart>),
    /// A footer or an error message, which quotes its commands.
    Message(String),
}

impl<T: Into<String>> From<T> for Help {
    fn from(message: T) -> Self {
        Self::Message(message.into())
    }
}

impl Help {
    /// Returns words in which nothing becomes a link.
    pub(super) fn words(words: String) -> Self {
        Self::Advice(vec![AdvicePart::Words(words)])
    }

    pub(super) fn advice(lead_in: String, finding: &Finding) -> Self {
        Self::Advice([&[AdvicePart::Words(lead_in)], &finding.advice.parts[..]].concat())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts(false).iter().all(|part| part.text.is_empty())
    }

    /// Without `may_change`, the commands of forms stay commands.
    pub(super) fn parts(&self, may_change: bool) -> Vec<Part> {
        let advice = match self {
            Self::Advice(advice) => advice,
            Self::Message(message) => return parts(message, may_change),
        };
        let mut parts = Vec::new();
        for part in advice {
            match part {
                AdvicePart::Words(text) => parts.push(words(text.clone())),
                AdvicePart::Remedy(remedy) => {
                    push_command(&mut parts, remedy.to_string(), remedy_link(remedy, may_change))
                }
            }
        }
        parts
    }
}

/// A piece of advice: words, a link, or a command that has no page.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) text: String,
    pub(super) href: Option<String>,
    pub(super) is_command: bool,
}

/// The words of a command, the text of its link, and its path. `{}` is the command's first argument.
type Route = (&'static str, &'static str, &'static str);

/// Pages that everybody may open.
const PAGES: &[Route] = &[
    ("host show", "the page of {}", "/hosts/{}"),
    ("host device list", "the page of {}", "/hosts/{}"),
    ("explain host", "the page of {}", "/hosts/{}"),
    ("host list", "Hosts", "/hosts"),
    ("instance show", "the page of {}", "/instances/{}"),
    ("explain instance", "the page of {}", "/instances/{}"),
    ("instance list", "Guests", "/instances"),
    ("whatif", "What if {} died", "/whatif?hosts={}"),
    ("doctor", "Readiness", "/readiness"),
    ("status", "the overview", "/"),
    ("finding list", "Findings", "/findings"),
    ("event list", "Events", "/events"),
    ("fence status", "Incidents", "/incidents"),
    ("cluster-key show", "Controllers", "/controllers"),
    ("member list", "Controllers", "/controllers"),
    ("rule list", "Rules", "/rules"),
];

/// Forms, and pages with the button, for operators. Of two that begin alike, the longer comes first.
const FORMS: &[Route] = &[
    ("arm", "Arm", "/cluster/arm"),
    ("disarm", "Disarm", "/cluster/disarm"),
    ("cluster upgrade", "Raise the cluster version", "/cluster/upgrade"),
    ("settings set", "Edit settings", "/cluster/settings"),
    ("host confirm-dead", "Confirm {} dead", "/hosts/{}/confirm-dead"),
    ("host device add", "Add a device to {}", "/hosts/{}/add-device"),
    ("host device set", "Edit, beside the device of {}", "/hosts/{}"),
    ("host device remove", "Remove, beside the device of {}", "/hosts/{}"),
    ("host drain", "Drain {}", "/hosts/{}/drain"),
    ("host restore", "Restore {}", "/hosts/{}/restore"),
    ("host enrol", "Enrol {}", "/hosts/{}/enrol"),
    ("host fence", "Fence {}", "/hosts/{}/fence"),
    ("host label", "Labels of {}", "/hosts/{}/labels"),
    ("host maintenance on", "Start maintenance of {}", "/hosts/{}/maintenance"),
    ("host maintenance off", "End maintenance of {}", "/hosts/{}/end-maintenance"),
    ("host power on", "Power on {}", "/hosts/{}/power-on"),
    ("host power status", "Test, on the page of {}", "/hosts/{}"),
    ("host set", "Edit {}", "/hosts/{}/enrol"),
    ("fence cancel", "Cancel the fence of {}", "/hosts/{}/cancel"),
    ("fence drill", "Drill {}", "/hosts/{}/drill"),
    ("fence test", "Test, on the page of {}", "/hosts/{}"),
    ("fence vouch", "Vouch, beside the device of {}", "/hosts/{}"),
    ("instance confirm-disks", "Confirm disks", "/cluster/confirm-disks"),
    ("instance stop", "Stop {}", "/instances/{}/stop"),
    ("instance forget", "Forget {}", "/instances/{}/forget"),
    ("instance move", "Move {}", "/instances/{}/move"),
    ("instance set", "Edit {}", "/instances/{}/edit"),
    ("instance start", "Start {}", "/instances/{}/start"),
    ("segment create", "Create segment", "/cluster/new-segment"),
    ("segment set", "Edit {}", "/segments/{}/edit"),
    ("location create", "Create location", "/cluster/new-location"),
    ("rule set", "Rules", "/rules"),
    ("member", "Change role, under Controllers", "/controllers"),
    ("notify", "Notification targets", "/settings"),
];

/// Options that have a form of their own.
const OPTION_FORMS: &[(&str, Route)] = &[
    ("--watchdog", ("fence drill", "Drill the watchdog of {}", "/hosts/{}/watchdog-drill")),
    ("--recover", ("fence drill", "Drill a recovery from {}", "/hosts/{}/recovery-drill")),
    ("--bmc", ("host enrol", "Add a device to {}", "/hosts/{}/add-device")),
    ("--end-quarantine", ("host set", "End quarantine of {}", "/hosts/{}/end-quarantine")),
    ("--recover-now", ("host set", "Recover the guests of {} now", "/hosts/{}/recover-now")),
    ("--cancel", ("host drain", "Stop moving guests for {}", "/hosts/{}/cancel-moves")),
    ("--cancel", ("host restore", "Stop moving guests for {}", "/hosts/{}/cancel-moves")),
];

/// What no page does. A command with one of these words stays a command.
const COMMAND_LINE_ONLY: [&str; 5] = ["openstack", "replace", "json", "--profile", "--bind-identity"];

/// Options that a link does not mention.
const UNMENTIONED: [&str; 5] = ["reason", "all", "help", "dry-run", "o"];

/// Splits a message at its quoted commands.
fn parts(advice: &str, may_change: bool) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut rest = advice;
    while let Some((before, quoted)) = rest.split_once(OPENING)
        && let Some((command, after)) = quoted.split_once('\'')
    {
        parts.push(words(before.into()));
        let link = link(&Vec::from_iter(command.split_whitespace()), may_change);
        push_command(&mut parts, format!("quorumfence {command}"), link);
        rest = after;
    }
    parts.push(words(rest.into()));
    parts
}

fn push_command(parts: &mut Vec<Part>, command: String, link: Option<(Part, String)>) {
    let Some((link, options)) = link else { return parts.push(Part { text: command, href: None, is_command: true }) };
    if let Some(before) = parts.last_mut() {
        before.text = as_link_lead(&before.text);
    }
    parts.extend([link, words(options)]);
}

fn remedy_link(remedy: &Remedy, may_change: bool) -> Option<(Part, String)> {
    let subject = remedy.subject.id();
    let mut command = Vec::from_iter(remedy.operation.words().split(' '));
    if remedy.subject != Subject::Cluster {
        command.push(&subject);
    }
    command.extend(remedy.arguments.iter().map(String::as_str));
    let (mut link, options) = link(&command, may_change)?;
    if let Subject::Guest { name, .. } = &remedy.subject {
        link.text = link.text.replace("the guest", name);
    }
    Some((link, options))
}

fn words(text: String) -> Part {
    Part { text, href: None, is_command: false }
}

/// A command is run, and a link is used.
fn as_link_lead(before: &str) -> String {
    for (verb, other) in [("Run ", "Use "), (" run ", " use ")] {
        if let Some(start) = before.strip_suffix(verb) {
            return format!("{start}{other}");
        }
    }
    before.into()
}

/// Returns the link for a command, and what its options say.
fn link(all: &[&str], may_change: bool) -> Option<(Part, String)> {
    if all.iter().any(|word| COMMAND_LINE_ONLY.contains(word)) {
        return None;
    }
    let by_option = OPTION_FORMS.iter().filter(|(option, _)| all.contains(option)).map(|(_, route)| (route, true));
    let forms = by_option.chain(FORMS.iter().map(|route| (route, false))).filter(|_| may_change);
    let mut routes = forms.chain(PAGES.iter().map(|route| (route, false)));
    let ((verb, text, path), says_options) =
        routes.find(|((verb, ..), _)| all.starts_with(&Vec::from_iter(verb.split(' '))))?;
    let arguments = &all[verb.split(' ').count()..];
    let subject = arguments.first().copied().filter(|word| !word.starts_with('-') && !is_placeholder(word));
    let (name, href) = target(path, subject);
    let link = Part { text: text.replace("{}", &name), href: Some(href), is_command: false };
    Some((link, if says_options { String::new() } else { options(arguments) }))
}

/// Returns what a link calls its subject, and its address: that of the list, unless the subject has a page.
fn target(path: &str, subject: Option<&str>) -> (String, String) {
    let list = path.split_once("{}").map_or(path, |(list, _)| list.trim_end_matches('/'));
    let (noun, has_page) = match list {
        "/instances" => ("the guest", subject.is_some_and(|id| id.parse::<InstanceId>().is_ok())),
        "/segments" => ("the segment", subject.is_some_and(|id| id.parse::<SegmentId>().is_ok())),
        _ => ("the host", subject.is_some_and(|id| id.parse::<HostId>().is_ok())),
    };
    match (subject, list) {
        (Some(id), "/instances") if has_page => (noun.into(), path.replace("{}", id)),
        (Some(name), "/instances") => (name.into(), format!("/instances?name={}", encoded(name))),
        (Some(name), _) if has_page => (name.into(), path.replace("{}", name)),
        _ => (noun.into(), list.into()),
    }
}

fn is_placeholder(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_uppercase())
}

/// Writes options as words, such as ` (minimum healthy 50)`.
fn options(arguments: &[&str]) -> String {
    let mut mentioned = Vec::new();
    for option in arguments.chunk_by(|_, next| !next.starts_with('-')).filter(|option| option[0].starts_with('-')) {
        let name = option[0].trim_start_matches('-');
        if !UNMENTIONED.contains(&name) {
            let values = option[1..].iter().filter(|value| !is_placeholder(value)).map(|value| format!(" {value}"));
            mentioned.push(name.replace('-', " ") + String::from_iter(values).as_str());
        }
    }
    if mentioned.is_empty() { String::new() } else { format!(" ({})", mentioned.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_remedies_of_a_finding_become_links() {
        let operation = quorumfence_machine::health::Operation::ShowHost;
        let remedy = Remedy { operation, subject: Subject::Host("a".parse().unwrap()), arguments: Vec::new() };
        let name = AdvicePart::Words("A guest is named 'quorumfence host fence b'. See ".into());
        let parts = Help::Advice(vec![name, AdvicePart::Remedy(remedy)]).parts(true);
        assert_eq!(Vec::from_iter(parts.into_iter().filter_map(|part| part.href)), ["/hosts/a"]);
    }

    fn markdown(advice: &str, may_change: bool) -> String {
        let written = parts(advice, may_change).into_iter().map(|part| match part.href {
            Some(href) => format!("[{}]({href})", part.text),
            None if part.is_command => format!("`{}`", part.text),
            None => part.text,
        });
        written.collect()
    }

    #[test]
    fn a_command_becomes_the_link_that_does_the_same() {
        for (advice, shown) in [
            (
                "Run 'quorumfence host drain a', and then 'quorumfence fence drill a --watchdog'.",
                "Use [Drain a](/hosts/a/drain), and then [Drill the watchdog of a](/hosts/a/watchdog-drill).",
            ),
            (
                "If it hangs, run 'quorumfence host fence a --force --reason TEXT'.",
                "If it hangs, use [Fence a](/hosts/a/fence) (force).",
            ),
            (
                "'quorumfence segment set rack --minimum-healthy 50 --tolerate COUNT'",
                "[Edit rack](/segments/rack/edit) (minimum healthy 50, tolerate)",
            ),
            ("'quorumfence host power on HOST'", "[Power on the host](/hosts)"),
            ("'quorumfence instance set db&1 --protection on'", "[Edit db&1](/instances?name=db%261) (protection on)"),
            ("'quorumfence host show ../logout'", "[the page of the host](/hosts)"),
            ("'quorumfence doctor -o wide' lists all.", "[Readiness](/readiness) lists all."),
            ("Run 'quorumfence doctor openstack'.", "Run `quorumfence doctor openstack`."),
            ("Run 'quorumfence agent guard install' there.", "Run `quorumfence agent guard install` there."),
            ("Run 'virsh list', or 'quorumfence status", "Run 'virsh list', or 'quorumfence status"),
        ] {
            assert_eq!(markdown(advice, true), shown);
        }
    }

    #[test]
    fn a_reader_gets_no_link_to_a_form() {
        let advice = "See 'quorumfence host show a', and run 'quorumfence arm'.";
        assert_eq!(markdown(advice, false), "See [the page of a](/hosts/a), and run `quorumfence arm`.");
    }
}
