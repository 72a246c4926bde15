//! The harness's public items in release 0.2.0.

exist! { quorumfence_chaos::fault: GuestStep HostAction HostDeed PolicyDeed }
exist! { quorumfence_chaos::invariants: NoNeedlessOutage NothingDestroyed }
exist! { quorumfence_chaos::liveness: Visible }
exist! { quorumfence_chaos::observation: HostFact GuestChange }
exist! { quorumfence_chaos::story: Guests Deadline }
exist! { quorumfence_chaos::story::cover: EVENTS }
exist! { quorumfence_chaos::swarm: Lifecycle }
