//! `auto_priority`: each instance goes to an ordinary host, and only one that finds none uses the reserve up.

use super::Pool;

pub(super) const POOLS: &[Pool] = &[Pool::Ordinary, Pool::Reserved];
