//! The public items of release 0.4.0 that the lists of earlier releases lack, by their paths in it.

exist! { quorumfence_chaos::chance: Rng mix }
exist! { quorumfence_chaos::history::account: Fact history }
exist! { quorumfence_chaos::history::ledger: Ledger }
exist! { quorumfence_chaos::model::ceph_clients: NO_BYSTANDER Weakening check }
exist! { quorumfence_chaos::rng: mix }
exist! { quorumfence_chaos::story: Means Scenario }
exist! { quorumfence_chaos::story::cover: PARKINGS REASONS }
exist! { quorumfence_chaos::world::hosts::forecast: Ended Judged play }
exist! { quorumfence_chaos::world::sim: COPY MOVE_MAX act_as_operator bmc_mode described due first_boot homes
hypervisor_mode next_boot told }
