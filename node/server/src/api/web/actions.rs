//! Actions: each turns the JSON of a REST request, or of a console form, into the request of an operation.

pub(crate) mod cluster;
pub(crate) mod devices;
pub(crate) mod findings;
pub(crate) mod hosts;
pub(crate) mod instances;
pub(crate) mod placement;
pub(crate) mod segments;
pub(crate) mod targets;

use serde::Deserialize;
use utoipa::ToSchema;

/// A request with an optional reason and nothing else.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Because)]
pub(crate) struct OptionalReason {
    /// For the audit trail.
    #[serde(default)]
    reason: String,
}

/// A request that needs a reason and nothing else.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Justified)]
pub(crate) struct RequiredReason {
    reason: Reason,
}

/// For the audit trail.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(try_from = "String")]
#[schema(min_length = 1, max_length = 1024)]
pub(crate) struct Reason(String);

impl TryFrom<String> for Reason {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.trim().is_empty() { Err("give a reason") } else { Ok(Self(text)) }
    }
}
