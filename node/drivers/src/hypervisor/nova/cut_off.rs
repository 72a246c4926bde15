//! Servers whose migration or resize was cut off by the failure of the host on which Nova has them.
//!
//! Nova gives a server to the other host before it tells that host to start it. So while Nova has it on the dead host,
//! the other one has no such order, and will get none. Only a live migration may already have carried the guest over,
//! which the other host's agent can see.

use quorumfence_machine::{CutOffMove, EvacuateWork, HostId, NovaInstance, NovaState, Rules};

use super::messages::{Migration, OneServer, Server};
use super::questions::host_id;
use super::reading::{instance, newest};
use super::session::Error;
use super::{Nova, tags};

/// Returns the host at the other end of a server's last migration, unless an evacuation could lose data.
fn other_host(dead: &HostId, server: &Server, rules: &Rules, migrations: &[Migration]) -> Option<HostId> {
    if server.host_id().as_ref() != Some(dead) || !(server.is_migrating() || server.is_broken()) {
        return None;
    }
    let last = newest(migrations)?;
    if last.kind == "evacuation" {
        return None;
    }
    // A resize renames the disks of the host, and a block migration leaves half a copy on its target.
    let is_resize_under_way = last.kind != "live-migration" && server.task_state.as_deref() != Some("resize_prep");
    if server.has_local_disk() && (is_resize_under_way || tags::gives_up_disks(server, rules.rebuild_local_disks)) {
        return None;
    }
    // Without a target, the conductor may still be at work on it.
    let source = host_id(last.source_compute.as_deref()?)?;
    let target = host_id(last.dest_compute.as_deref()?)?;
    match (source == *dead, target == *dead) {
        (true, _) => Some(target),
        (false, true) => Some(source),
        (false, false) => None,
    }
}

impl Nova {
    pub(super) async fn try_cut_off(&self, work: &EvacuateWork, rules: &Rules) -> Result<Option<CutOffMove>, Error> {
        let migrations = self.migrations_of(&work.instance.to_string()).await?;
        let OneServer { server } = self.session.get(&format!("/servers/{}", work.instance)).await?;
        let mut alone = [server];
        self.read_root_disks(&mut alone).await?;
        let Some(other_host) = other_host(&work.host, &alone[0], rules, &migrations) else { return Ok(None) };
        self.read_inherited_tags(&mut alone, rules).await;
        let [server] = alone;
        let idle = Server { task_state: None, ..server };
        let Some(mut instance) = instance(&idle, rules, None, std::iter::empty()) else { return Ok(None) };
        if instance.state == NovaState::Broken && idle.ran() && !rules.ignore_instances_in_error_state {
            instance = NovaInstance { state: NovaState::Running, ..instance };
        }
        Ok(Some(CutOffMove { instance, other_host }))
    }
}

#[cfg(test)]
mod tests {
    use super::super::messages::Image;
    use super::super::tests::{migration, server};
    use super::*;

    fn found(server: &Server, kind: &str, source: &str, target: Option<&str>) -> Option<String> {
        let last = Migration {
            kind: kind.into(),
            source_compute: Some(source.into()),
            dest_compute: target.map(Into::into),
            ..migration(1, "running")
        };
        other_host(&"a".parse().unwrap(), server, &Rules::default(), &[last]).map(String::from)
    }

    #[test]
    fn the_other_end_is_named_only_while_nova_has_the_server_on_the_dead_host() {
        let b = Some("b".to_string());
        assert_eq!(found(&server("A", "active", Some("migrating")), "live-migration", "A", Some("B")), b);
        assert_eq!(found(&server("A", "active", Some("resize_finish")), "resize", "B", Some("A")), b);
        assert_eq!(found(&server("B", "active", Some("resize_migrated")), "resize", "A", Some("B")), None);
        assert_eq!(found(&server("A", "active", Some("resize_prep")), "resize", "A", None), None);
        assert_eq!(found(&server("A", "error", None), "evacuation", "A", Some("B")), None);
    }

    #[test]
    fn a_server_whose_disks_were_being_renamed_stays() {
        let on_image = |task| Server { image: Image::Some { id: "1".into() }, ..server("A", "active", Some(task)) };
        assert_eq!(found(&on_image("resize_migrating"), "resize", "A", Some("B")), None);
        assert_eq!(found(&on_image("migrating"), "live-migration", "A", Some("B")), Some("b".into()));
    }
}
