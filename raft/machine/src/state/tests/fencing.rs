//! Fencing, from the votes on a host to the proof that it is off.

mod confirm_dead;
mod credentials;
mod devices;
mod drill;
mod executor;
mod fallbacks;
mod fence;
mod storage_heartbeat;
mod votes;
