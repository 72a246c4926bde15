//! Marker of a snapshot installation in progress: the other records are incomplete.

pub(crate) const KEY: [u8; 2] = [super::RESERVED, super::INSTALLING];
