//! Advice: sentences with the operations that mend a finding. A terminal shows those as commands, and the console as
//! links.

use std::fmt;

use super::Subject;
use crate::health::protection::Scope;
use crate::text::{guest_argument, shell_word};

macro_rules! operations {
    ($($variant:ident = $words:literal, $scope:ident;)*) => {
        /// A command that advice can name.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Operation {
            $(#[doc = $words] $variant,)*
        }

        impl Operation {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns its words on the command line.
            pub fn words(self) -> &'static str {
                match self { $(Self::$variant => $words,)* }
            }

            /// Returns what its first argument names.
            fn scope(self) -> Scope {
                match self { $(Self::$variant => Scope::$scope,)* }
            }
        }
    };
}

operations! {
    Arm = "arm", Cluster;
    Doctor = "doctor", Cluster;
    DoctorOpenStack = "doctor openstack", Cluster;
    InstallGuard = "agent guard install", Cluster;
    ApplySettings = "settings apply", Cluster;
    ExportSettings = "settings export", Cluster;
    SetSettings = "settings set", Cluster;
    Status = "status", Cluster;
    CreateToken = "token create", Cluster;
    Upgrade = "cluster upgrade", Cluster;
    AddMember = "member add", Controller;
    DemoteMember = "member demote", Controller;
    RemoveMember = "member remove", Controller;
    ReplaceMember = "member replace", Controller;
    SetSegment = "segment set", Segment;
    SetRecovery = "segment recovery", Segment;
    CancelFence = "fence cancel", Host;
    ConfirmDead = "host confirm-dead", Host;
    Drain = "host drain", Host;
    Drill = "fence drill", Host;
    EndMaintenance = "host maintenance off", Host;
    Enrol = "host enrol", Host;
    ExplainHost = "explain host", Host;
    Fence = "host fence", Host;
    ListDevices = "host device list", Host;
    PowerOn = "host power on", Host;
    ReadPower = "host power status", Host;
    RemoveDevice = "host device remove", Host;
    Restore = "host restore", Host;
    SetDevice = "host device set", Host;
    SetHost = "host set", Host;
    ShowHost = "host show", Host;
    StartMaintenance = "host maintenance on", Host;
    TestDevices = "fence test", Host;
    Vouch = "fence vouch", Host;
    ConfirmDisks = "instance confirm-disks", Cluster;
    StopGuest = "instance stop", Guest;
    ForgetGuest = "instance forget", Guest;
    MoveGuest = "instance move", Guest;
    SetGuest = "instance set", Guest;
    ShowGuest = "instance show", Guest;
    StartGuest = "instance start", Guest;
    SetTarget = "notify set", Target;
    TestTarget = "notify test", Target;
}

/// An operation with its arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remedy {
    /// The command.
    pub operation: Operation,
    /// Its first argument.
    pub subject: Subject,
    /// The other arguments. A word in capitals stands for a value that only the operator knows.
    pub arguments: Vec<String>,
}

impl Operation {
    /// Returns the operation without further arguments.
    pub(crate) fn plain(self) -> Remedy {
        Remedy { operation: self, subject: Subject::Cluster, arguments: Vec::new() }
    }

    /// Returns the operation with these arguments, which are separated by blanks.
    pub(crate) fn with(self, arguments: &'static str) -> Remedy {
        self.plain().with(arguments)
    }

    /// Returns an operation that asks for a reason.
    pub(crate) fn with_reason(self) -> Remedy {
        self.with("--reason TEXT")
    }
}

impl Remedy {
    /// Names another subject than the finding's own.
    pub(crate) fn on(self, subject: impl Into<Subject>) -> Self {
        Self { subject: subject.into(), ..self }
    }

    /// Appends arguments, which are separated by blanks.
    pub(crate) fn with(mut self, arguments: &'static str) -> Self {
        self.arguments.extend(arguments.split(' ').map(String::from));
        self
    }

    /// Appends one argument, which may hold any text.
    pub(crate) fn value(mut self, value: impl ToString) -> Self {
        self.arguments.push(value.to_string());
        self
    }
}

/// Writes the command so that it can be pasted into a shell.
impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "quorumfence {}", self.operation.words())?;
        if let Subject::Guest { id, name } = &self.subject {
            write!(f, " {}", guest_argument(*id, name))?;
        } else if self.subject != Subject::Cluster {
            write!(f, " {}", self.subject.id())?;
        }
        for argument in &self.arguments {
            write!(f, " {}", shell_word(argument))?;
        }
        Ok(())
    }
}

/// What to do about a finding.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Advice {
    /// The sentences without their remedies. Findings that have the same pattern call for the same steps.
    pub pattern: &'static str,
    /// The words and the remedies, in order.
    pub parts: Vec<AdvicePart>,
}

/// A piece of advice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdvicePart {
    /// Text that is shown as it is.
    Words(String),
    /// An operation to run.
    Remedy(Remedy),
}

impl Advice {
    /// Puts one remedy in the place of each `{}`, and the subject's name and id in the places of `{name}` and `{id}`.
    pub(super) fn new(subject: &Subject, pattern: &'static str, remedies: impl IntoIterator<Item = Remedy>) -> Self {
        let name = subject.name();
        let mut remedies = remedies.into_iter();
        let mut parts = Vec::new();
        for words in pattern.split("{}") {
            parts.push(AdvicePart::Words(words.replace("{id}", &subject.id()).replace("{name}", &name)));
            let Some(mut remedy) = remedies.next() else { continue };
            if remedy.subject == Subject::Cluster && remedy.operation.scope() == subject.scope() {
                remedy.subject = subject.clone();
            }
            parts.push(AdvicePart::Remedy(remedy));
        }
        Self { pattern, parts }
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for part in &self.parts {
            match part {
                AdvicePart::Words(words) => f.write_str(words)?,
                AdvicePart::Remedy(remedy) => write!(f, "'{remedy}'")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::InstanceId;

    #[test]
    fn a_guest_is_named_by_its_uuid_if_a_shell_would_change_its_name() {
        let id = InstanceId([1; 16]);
        let advice = |name| Advice::new(&Subject::guest(id, name), "Run {}.", [Operation::StartGuest.plain()]);
        assert_eq!(advice("web-1").to_string(), "Run 'quorumfence instance start web-1'.");
        for name in ["a b", "$(reboot)", "--yes", "{}", ""] {
            assert_eq!(advice(name).to_string(), format!("Run 'quorumfence instance start {id}'."));
        }
    }

    #[test]
    fn a_value_stays_one_word() {
        let remedy = Operation::ApplySettings.plain().value("Bob's $HOME");
        assert_eq!(remedy.to_string(), r"quorumfence settings apply 'Bob'\''s $HOME'");
    }
}
