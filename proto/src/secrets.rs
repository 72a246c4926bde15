//! Redacting `Debug` implementations for messages that hold a plaintext secret.

use std::fmt::{Debug, Formatter, Result};

use crate::pb::{
    ClearAuthority, ClearDevice, ClearKey, ClearTarget, ConsoleLoginReply, ControllerSecrets, HostCredentialsRequest,
    JoinRequest, StateCopy, TokenCreateReply,
};

impl Debug for JoinRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("JoinRequest").field("token", &self.token).field("joiner", &self.joiner).finish_non_exhaustive()
    }
}

impl Debug for ControllerSecrets {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("ControllerSecrets").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Debug for ClearKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("ClearKey").finish_non_exhaustive()
    }
}

impl Debug for ClearAuthority {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("ClearAuthority").field("ca_pem", &self.ca_pem).finish_non_exhaustive()
    }
}

impl Debug for TokenCreateReply {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("TokenCreateReply").field("at", &self.at).field("id", &self.id).finish_non_exhaustive()
    }
}

impl Debug for HostCredentialsRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("HostCredentialsRequest")
            .field("host", &self.host)
            .field("address", &self.address)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

impl Debug for ClearDevice {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("ClearDevice")
            .field("driver", &self.driver)
            .field("driver_name", &self.driver_name)
            .field("address", &self.address)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

impl Debug for ClearTarget {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("ClearTarget").field("kind", &self.kind).field("to", &self.to).finish_non_exhaustive()
    }
}

impl Debug for StateCopy {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("StateCopy").field("instance", &self.instance).field("kind", &self.kind).finish_non_exhaustive()
    }
}

impl Debug for ConsoleLoginReply {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("ConsoleLoginReply").field("valid_ms", &self.valid_ms).finish_non_exhaustive()
    }
}
