//! The controllers' copy of Nova's list of servers, while Nova is in trouble.

use std::time::Duration;

use super::site::Site;
use crate::lab::write;

/// Waits until a command prints these words. A list is stale after a minute, and is read less often after failures.
fn says(site: &Site, command: &[&str], words: &str) {
    for _ in 0..200 {
        let ran = site.lab.run(command);
        if ran.out.contains(words) || ran.err.contains(words) {
            return;
        }
        std::thread::park_timeout(Duration::from_secs(1));
    }
    panic!("no '{words}' in {:?}", site.lab.run(command));
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn a_list_that_nova_does_not_renew_is_marked_stale_and_delays_no_fence() {
    let mut site = Site::open("nova-shared-disks", "credential");
    let web = site.cloud.boot("cmp-2", "web");
    // A server runs only if its host's agent lists it, and Nova's hypervisor is simulated here.
    let domain = format!("<name>web</name><uuid>{web}</uuid><memory>8192</memory><os><type>hvm</type></os>");
    let node = site.lab.path("cmp-2/node.xml");
    write(&node, &format!("<node><domain type='test'>{domain}</domain></node>"));
    site.configure_agent(1, &format!("hypervisor = 'test://{}'", node.display()));
    says(&site, &["instance", "list"], " web ");
    site.cloud.ask::<()>("delay/600");
    says(&site, &["instance", "list"], "running (stale)");
    says(&site, &["instance", "list"], "the list of Nova's servers is STALE");
    says(&site, &["status"], "the list of Nova's servers is STALE");
    site.fail_first_host();
    site.wait_for_event("host cmp-1 fenced");
}
