//! Debian's fence agents inside the controller's systemd sandbox.

use crate::site::Site;

#[test]
#[ignore = "needs root, systemd and the packaging tools"]
fn a_fence_agent_proves_a_host_off_under_the_shipped_unit() {
    let mut site = Site::armed("test:///default", "");
    let controller = &mut site.controller;
    controller
        .must("echo \"fence_agents = ['fence_ipmilan', 'fence_apc']\" >/etc/quorumfence/controller.d/agents.toml");
    controller.must("quorumfence host device remove host1 1.1 --yes && systemctl restart quorumfence-controller");
    let add = "echo s3cret | quorumfence host device add host1 --address 127.0.0.1 --user admin --password-file -";

    // This agent needs a pseudo-terminal for its SSH client, and gets as far as the closed port.
    let refusal = controller.must(&format!("! {add} --agent fence_apc --level 1 --option plug=1 --option ssh=1 2>&1"));
    assert!(refusal.contains("Unable to connect/login to fencing device"), "{refusal}");

    controller.must(&format!("{add} --agent fence_ipmilan --option lanplus=1 --option cipher=3"));
    controller.must("quorumfence fence vouch host1 --level 1 --reason 'cables checked' --yes");
    site.host.must("ip link set eth0 down");
    site.assert_fenced();
    site.until_events("powered off and read off twice, level 1", 1);
}
