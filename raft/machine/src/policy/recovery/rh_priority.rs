//! `rh_priority`: each instance goes to a reserved host, and only one that finds none to an ordinary host.

use super::Pool;

pub(super) const POOLS: &[Pool] = &[Pool::Reserved, Pool::Ordinary];
