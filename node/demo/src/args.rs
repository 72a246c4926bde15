//! Command-line arguments of the demo.

use quorumfence_node_server::config::Profile;
use serde::Serialize;

/// Arguments of `demo`.
#[derive(Debug, Clone, clap::Args)]
#[command(
    after_help = "As root on Linux the hosts are real: namespaces with libvirtd, QEMU guests and a simulated BMC \
                        each. It exits with 0 only if the promises held, judged by what the guests wrote themselves."
)]
pub struct Args {
    /// The failure to demonstrate.
    #[arg(long, value_enum, default_value_t = Lesson::PowerCut)]
    pub(super) lesson: Lesson,
    /// Simulate the hosts inside this process instead of in namespaces. It needs no root.
    #[arg(long)]
    pub(super) embedded: bool,
    /// Where the guests of real hosts have their disks.
    #[arg(long, value_enum, default_value_t = Storage::Folder)]
    pub(super) storage: Storage,
    /// Timing of consensus, heartbeats and checks.
    #[arg(long, value_enum, default_value_t = Profile::Fast)]
    pub(super) profile: Profile,
    /// Keep the cluster running after the verdict, until Ctrl-C. With --embedded, also serve its web console on
    /// 127.0.0.1:7422, and the Masakari API of a second simulated cloud on 127.0.0.1:15868.
    #[arg(long)]
    pub(super) hold: bool,
    /// Print the timeline and the verdict as JSON; all other output goes to standard error.
    #[arg(long)]
    pub(super) json: bool,
}

/// The storage of the guests' disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Storage {
    /// Files in a folder that all hosts see.
    Folder,
    /// RBD images in a real Ceph cluster of one node, with cephx and a libvirt secret.
    Ceph,
}

/// What goes wrong in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Lesson {
    /// A host loses its power: it is found off, and its guests start elsewhere.
    PowerCut,
    /// A host lives but is cut off: it is off before anything starts elsewhere.
    Partition,
    /// A host and its BMC lose their power: nothing moves until an operator confirms that the host is dead.
    BmcDead,
    /// A host and its BMC lose their power: two PDU outlets prove it off, and no operator is needed.
    Pdu,
    /// The leader is killed between the decision and the power-off: one fence, one start.
    LeaderDies,
    /// The fenced host boots with libvirt-guests set to resume its guests: none runs twice.
    HostReturns,
    /// A guest's QEMU is killed: it is restarted on its host, and nothing is fenced.
    GuestCrash,
    /// A guest's kernel hangs: it stops answering and doing I/O, and is restarted.
    GuestHang,
    /// A host and its BMC are cut off while its guests go on writing: Ceph refuses them first. Needs --storage ceph.
    StorageFence,
}

impl Lesson {
    /// Returns what the run is about to show.
    pub(super) fn description(self) -> &'static str {
        match self {
            Self::PowerCut => "power-cut: a host loses its power; its guests run elsewhere once it was read off twice",
            Self::Partition => "partition: a host lives but is cut off; it is off before anything starts elsewhere",
            Self::BmcDead => "bmc-dead: a host and its BMC lose their power; nothing moves until a person confirms",
            Self::Pdu => "pdu: a host and its BMC lose their power; two simulated PDU outlets prove it off",
            Self::GuestCrash => "guest-crash: a guest's QEMU is killed; it is restarted on its host",
            Self::GuestHang => "guest-hang: a guest's kernel hangs; it is restarted once it is silent and does no I/O",
            Self::StorageFence => {
                "storage-fence: a host and its BMC are cut off; Ceph refuses its writes before anything starts elsewhere"
            }
            Self::HostReturns => {
                "host-returns: libvirt-guests resumes guests that run elsewhere; the start guard refuses"
            }
            Self::LeaderDies => {
                "leader-dies: the leader is killed between decision and power-off; one fence, one start"
            }
        }
    }
}
