//! `auto`: instances go to the ordinary hosts. Reserved hosts are never used.

use super::Pool;

pub(super) const POOLS: &[Pool] = &[Pool::Ordinary];
