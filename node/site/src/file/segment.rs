//! A segment in a site file. Most of its keys come from the table of segment options.

use quorumfence_machine as machine;
use quorumfence_node_client::operation::segment::{RulesPatch, SegmentValues};
use quorumfence_node_client::segment_options;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::file::{self, Method, Name, Platform, Rules, mapping};

macro_rules! segment {
    ($($section:ident { $($name:ident {
        stored { $($stored:tt)+ }
        given { $($given:tt)+ }
        flag $flag:tt
        site { $(#[$description:meta])* $type:ty }
        $($others:tt)*
    })* })*) => {
        mapping! {
            /// A group of hosts within which guests are recovered.
            Segment(name) {
                /// The platform that manages its instances.
                instances: Platform,
                /// The location from which it inherits ha, failure_threshold and evacuation, unless it sets them.
                location: Name,
                $($($(#[$description])* $name: $type,)*)*
                /// Whether reserved hosts take recovered instances.
                method: Method,
                rules: Rules,
            }
        }

        impl Segment {
            /// Describes a segment with all the values that are in force, also those that it inherits.
            pub(crate) fn of(segment: &machine::Segment) -> Self {
                Self {
                    name: Name::of(&segment.id),
                    instances: Some(segment.platform.into()),
                    location: segment.policy.location.as_ref().map(Name::of),
                    $($($name: Some(segment.$($stored)+.to_owned().into()),)*)*
                    method: Some(segment.method.into()),
                    rules: Some(Rules::of(segment.rules.clone())),
                }
            }

            /// Returns the values that the file declares.
            pub(crate) fn into_values(self) -> SegmentValues {
                let mut values = SegmentValues::default();
                values.policy.platform = self.instances.map(Into::into);
                values.policy.location = self.location.as_ref().map(Name::id);
                $($(values.$($given)+ = self.$name.map(Into::into);)*)*
                values.method = self.method.map(Into::into);
                values.rules = self.rules.as_ref().map(RulesPatch::of).unwrap_or_default();
                values
            }
        }
    };
}

segment_options!(segment);
