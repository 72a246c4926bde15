//! Looks up a server's host in Nova, for the start guard of a host that the server was evacuated from.

use std::time::Duration;

use quorumfence_machine::{HostId, InstanceId, Outcome};
use tokio::time::timeout;

use super::messages::{Migration, OneServer, Server};
use super::reading::newest;
use super::session::Error;
use super::{Nova, to_outcome};
use crate::order::{Locator, Whereabouts};

impl Locator for Nova {
    async fn locate(&self, instance: InstanceId, host: &HostId, deadline: Duration) -> Outcome<Whereabouts> {
        to_outcome("locate", host, timeout(deadline, self.try_locate(instance, host)).await)
    }
}

impl Nova {
    async fn try_locate(&self, instance: InstanceId, host: &HostId) -> Result<Whereabouts, Error> {
        // Migrations first: one that brings the server here and ends between the two requests shows in both.
        let migrations = self.migrations_of(&instance.to_string()).await?;
        match self.session.get::<OneServer>(&format!("/servers/{instance}")).await {
            Ok(OneServer { server }) => Ok(whereabouts(host, &server, &migrations)),
            Err(error) if error.is_not_found() => Ok(Whereabouts::Unsettled),
            Err(error) => Err(error),
        }
    }
}

fn whereabouts(host: &HostId, server: &Server, migrations: &[Migration]) -> Whereabouts {
    let is_this = |name: &Option<String>| name.as_deref().is_some_and(|name| name.eq_ignore_ascii_case(host.as_str()));
    let last = newest(migrations);
    if is_this(&server.host) {
        let is_leaving = last.is_some_and(|last| last.kind == "evacuation" && !last.has_ended() && last.leaves(host));
        return if is_leaving && server.is_being_rebuilt() { Whereabouts::Unsettled } else { Whereabouts::Here };
    }
    match last.filter(|last| is_this(&last.dest_compute)).map(|last| last.status.as_str()) {
        // The guest may have arrived before the move failed.
        Some("error" | "failed") => Whereabouts::Unsettled,
        Some("done" | "completed" | "confirmed" | "reverted" | "cancelled") | None => {
            server.host_id().map_or(Whereabouts::Unsettled, Whereabouts::Elsewhere)
        }
        Some(_) => Whereabouts::Here,
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::server;
    use super::*;

    /// Each migration is its kind, source, target and status, oldest first.
    fn seen_from_a(host: &str, task: Option<&str>, migrations: &[&str]) -> Whereabouts {
        let migration = |(id, text): (u64, &&str)| {
            let [kind, source, target, status] = text.split(' ').collect::<Vec<_>>()[..] else { panic!("{text}") };
            let row = serde_json::json!({"id": id, "instance_uuid": "", "migration_type": kind, "status": status,
                "source_compute": source, "dest_compute": target});
            serde_json::from_value(row).unwrap()
        };
        let migrations: Vec<Migration> = (1..).zip(migrations).map(migration).collect();
        whereabouts(&"a".parse().unwrap(), &server(host, "active", task), &migrations)
    }

    const EVACUATED: &str = "evacuation A B completed";

    #[test]
    fn an_evacuated_server_is_elsewhere_until_nova_brings_it_back() {
        let on_b = Whereabouts::Elsewhere("b".parse().unwrap());
        assert_eq!(seen_from_a("B", None, &[EVACUATED]), on_b);
        assert_eq!(seen_from_a("B", None, &[EVACUATED, "live-migration B A cancelled"]), on_b);
        assert_eq!(seen_from_a("B", None, &[EVACUATED, "resize B A reverted"]), on_b);
        for back in ["live-migration B A running", "migration B A post-migrating", "evacuation B A pre-migrating"] {
            assert_eq!(seen_from_a("B", None, &[EVACUATED, back]), Whereabouts::Here, "{back}");
        }
        assert_eq!(seen_from_a("A", Some("spawning"), &[EVACUATED]), Whereabouts::Here, "it is unshelved");
    }

    #[test]
    fn a_server_that_is_being_evacuated_or_may_have_arrived_is_neither_started_nor_stopped() {
        assert_eq!(seen_from_a("A", Some("rebuilding"), &["evacuation A B accepted"]), Whereabouts::Unsettled);
        assert_eq!(seen_from_a("B", None, &[EVACUATED, "live-migration B A error"]), Whereabouts::Unsettled);
    }
}
