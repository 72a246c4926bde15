//! `auto`: instances go to the ordinary hosts. The reserve is not touched, whatever finds no place.

use super::Pool;

pub(super) const POOLS: &[Pool] = &[Pool::Ordinary];
