//! The flags that `segment create` and `segment set` share. Most come from the table of segment options.

use quorumfence_machine::{self as machine, LocationId, Platform};
use quorumfence_node_client::operation::segment::SegmentValues;
use quorumfence_node_client::{duration, segment_options};
use quorumfence_node_site::file;

use super::super::policy::{InheritableArgs, Switch};

/// Defines a struct of flags for each section of the table, under the section's name.
macro_rules! flags {
    ($($section:ident { $($name:ident {
        stored $stored:tt
        given { $($given:tt)+ }
        flag { $($(#[$help:meta])+ $type:ty, $($settings:tt)+)? }
        $($others:tt)*
    })* })*) => {$(
        #[derive(Debug, clap::Args)]
        #[group(skip)]
        struct $section {
            $($($(#[$help])+ #[arg(long, $($settings)+)] $name: Option<$type>,)?)*
        }

        impl $section {
            fn write_to(self, values: &mut SegmentValues) {
                $(
                    // It stays unused in a row that has no flag.
                    let _given = &mut values.$($given)+;
                    $(*_given = self.$name.map(<$type>::into);)?
                )*
            }
        }
    )*};
}

segment_options!(flags);

/// A segment's policy.
#[derive(Debug, clap::Args)]
pub(super) struct ValueArgs {
    #[command(flatten)]
    own: InheritableArgs,
    #[command(flatten)]
    basic: Basic,
    #[command(flatten)]
    opt_in: OptIn,
    /// The location from which it inherits --ha, --failure-threshold and --evacuation, unless it sets them itself.
    #[arg(long, value_name = "LOCATION")]
    location: Option<LocationId>,
    /// The platform that manages its instances. Initially libvirt. Only a segment without hosts can change between
    /// libvirt and Nova.
    #[arg(long, value_name = "PLATFORM")]
    instances: Option<PlatformName>,
}

/// How a segment's libvirt guests are placed.
#[derive(Debug, clap::Args)]
pub(super) struct PlacementArgs {
    #[command(flatten)]
    placement: Placement,
    /// Declare no shared paths. Mounts of file servers and network disks count as shared anyway.
    #[arg(long, conflicts_with = "shared_storage")]
    no_shared_storage: bool,
    #[command(flatten)]
    planning: Planning,
}

/// Returns the values that were given.
pub(super) fn given(policy: ValueArgs, libvirt: PlacementArgs) -> SegmentValues {
    let mut values = SegmentValues::default();
    values.policy.own = policy.own.given();
    values.policy.location = policy.location;
    values.policy.platform = policy.instances.map(Into::into);
    policy.basic.write_to(&mut values);
    policy.opt_in.write_to(&mut values);
    libvirt.placement.write_to(&mut values);
    libvirt.planning.write_to(&mut values);
    if libvirt.no_shared_storage {
        values.shared_storage = Some(Vec::new());
    }
    values
}

/// The platform that manages instances.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum PlatformName {
    /// Plain libvirt, through the hosts' agents.
    Libvirt,
    /// OpenStack Nova; servers booted from an image have local disks, so by default they are not evacuated.
    Nova,
    /// OpenStack Nova, where every host reaches the disks of all instances.
    NovaSharedDisks,
}

impl From<PlatformName> for Platform {
    fn from(name: PlatformName) -> Self {
        match name {
            PlatformName::Libvirt => Self::Libvirt,
            PlatformName::Nova => Self::Nova,
            PlatformName::NovaSharedDisks => Self::NovaSharedDisks,
        }
    }
}
