//! `reserved_host`: instances go to reserved hosts. What finds no place there is parked, however much room the others
//! have.

use super::Pool;

pub(super) const POOLS: &[Pool] = &[Pool::Reserved];
