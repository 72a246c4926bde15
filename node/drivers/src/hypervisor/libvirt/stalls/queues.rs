//! Finds disks whose requests get no answer, by the queues of a guest's virtio devices.
//!
//! libvirt's statistics count only finished requests, so a stalled guest looks like an idle one there. QEMU 7.2 and later
//! also say how many requests of a queue are unfinished. A queue is stalled if it has some, and finishes none.
//!
//! Other disk buses have no such query. Their guests reset a controller that does not answer, which blocks QEMU's monitor,
//! and the probe notices that.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::hypervisor::definition::{child, devices, document_of_any_length};

/// A queue that has finished no request for this long is stalled. Linux's own timeout for a disk is as long.
pub(super) const STALL_TIME: Duration = Duration::from_secs(30);
/// Most queues of one device that are read. QEMU gives a device one for each vCPU.
const QUEUES_MAX: u16 = 256;

/// The queues that have unfinished requests, by device and number, each with its count of finished ones.
pub(super) type BusyQueues = BTreeMap<(String, u16), u64>;

/// A device that has queues of disk requests.
#[derive(Debug, PartialEq, Eq)]
struct Device {
    /// Its name for people.
    name: String,
    alias: String,
    first_queue: u16,
}

/// Since when each busy queue has finished no request.
#[derive(Debug, Default)]
pub(super) struct QueueWatch(BTreeMap<(String, u16), (u64, Instant)>);

impl QueueWatch {
    /// Takes a reading, and returns the name of a device that is stalled.
    pub(super) fn update(&mut self, busy: BusyQueues, now: Instant) -> Option<String> {
        let earlier = std::mem::take(&mut self.0);
        for (queue, finished) in busy {
            let unchanged = earlier.get(&queue).filter(|(before, _)| *before == finished);
            self.0.insert(queue, (finished, unchanged.map_or(now, |(_, since)| *since)));
        }
        let ((device, _), _) = self.0.iter().find(|(_, (_, since))| now - *since >= STALL_TIME)?;
        Some(device.clone())
    }
}

/// Reads the queues of a running guest. `ask` sends one command to its QEMU, and returns the reply.
pub(super) fn read<E>(live_definition: &str, ask: impl Fn(&str) -> Result<String, E>) -> Result<BusyQueues, E> {
    let mut busy = BusyQueues::new();
    for device in devices_of(live_definition) {
        let path = format!("/machine/peripheral/{}/virtio-backend", device.alias);
        for queue in device.first_queue..QUEUES_MAX {
            let command =
                json!({"execute": "x-query-virtio-queue-status", "arguments": {"path": path, "queue": queue}});
            let reply: Value = serde_json::from_str(&ask(&command.to_string())?).unwrap_or_default();
            // QEMU refuses the number after the last queue, and an older QEMU refuses the command.
            let Some(unfinished) = reply["return"]["inuse"].as_u64() else { break };
            if unfinished > 0
                && let Some(finished) = reply["return"]["used-idx"].as_u64()
            {
                busy.insert((device.name.clone(), queue), finished);
            }
        }
    }
    Ok(busy)
}

fn devices_of(definition: &str) -> Vec<Device> {
    let Ok(document) = document_of_any_length(definition) else { return Vec::new() };
    let mut found = Vec::new();
    for node in devices(document.root_element()) {
        let Some(alias) = child(node, "alias").and_then(|alias| alias.attribute("name")) else { continue };
        let target = |attribute| child(node, "target").and_then(|target| target.attribute(attribute));
        // Another process serves the queues of a vhost device. Asking QEMU about them would stop them.
        let is_served_by_qemu = !matches!(node.attribute("type"), Some("vhostuser" | "vhostvdpa"));
        if node.has_tag_name("disk") && target("bus") == Some("virtio") && is_served_by_qemu {
            let name = format!("disk {}", target("dev").unwrap_or(alias));
            found.push(Device { name, alias: alias.into(), first_queue: 0 });
        } else if node.has_tag_name("controller")
            && node.attribute("type") == Some("scsi")
            && node.attribute("model").is_some_and(|model| model.starts_with("virtio"))
        {
            // The first two queues are for control and for events, and always hold the guest's empty buffers.
            found.push(Device { name: format!("SCSI controller {alias}"), alias: alias.into(), first_queue: 2 });
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFINITION: &str = "<domain><devices>\
        <disk type='network'><target dev='vda' bus='virtio'/><alias name='virtio-disk0'/></disk>\
        <disk type='vhostuser'><target dev='vdb' bus='virtio'/><alias name='virtio-disk1'/></disk>\
        <disk type='file'><target dev='sda' bus='scsi'/><alias name='scsi0-0-0-0'/></disk>\
        <controller type='scsi' model='virtio-scsi'><alias name='scsi0'/></controller>\
        <interface type='bridge'><model type='virtio'/><alias name='net0'/></interface>\
        </devices></domain>";

    #[test]
    fn only_the_request_queues_that_qemu_serves_are_read() {
        let busy = read(DEFINITION, |command| {
            let arguments = &serde_json::from_str::<Value>(command).unwrap()["arguments"];
            Ok::<_, ()>(
                match (arguments["path"].as_str().unwrap().split('/').nth(3).unwrap(), arguments["queue"].as_u64()) {
                    ("virtio-disk0", Some(0)) => r#"{"return":{"inuse":0,"used-idx":5}}"#.into(),
                    ("virtio-disk0", Some(1)) | ("scsi0", Some(2)) => r#"{"return":{"inuse":3,"used-idx":7}}"#.into(),
                    ("virtio-disk0", Some(2)) | ("scsi0", Some(3)) => r#"{"error":{"class":"GenericError"}}"#.into(),
                    other => panic!("{other:?} must not be asked about"),
                },
            )
        });
        let expected = [(("disk vda".to_string(), 1), 7), (("SCSI controller scsi0".to_string(), 2), 7)];
        assert_eq!(busy, Ok(expected.into()));
    }

    #[test]
    fn an_idle_or_slow_disk_is_not_stalled() {
        let stalled_after = |readings: [Option<u64>; 3]| {
            let (mut watch, began) = (QueueWatch::default(), Instant::now());
            let busy = |finished: Option<u64>| {
                finished.map(|count| (("disk vda".to_string(), 0), count)).into_iter().collect()
            };
            (0..)
                .zip(readings)
                .map(|(step, reading)| watch.update(busy(reading), began + STALL_TIME / 2 * step))
                .last()?
        };
        assert_eq!(stalled_after([Some(1), Some(1), Some(1)]), Some("disk vda".into()));
        assert_eq!(stalled_after([Some(1), Some(2), Some(2)]), None);
        assert_eq!(stalled_after([Some(1), None, Some(1)]), None);
        assert_eq!(stalled_after([None; 3]), None);
    }
}
