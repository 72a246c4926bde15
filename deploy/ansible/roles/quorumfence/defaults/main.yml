---
# Set the cluster's variables for all machines, in group_vars/all.
# The playbooks themselves read enable_instance_ha (default: false) and quorumfence_upgrade_batch, the number of agents that
# restart together (default: 1). Relative paths start at the directory in which Ansible runs.

# The .deb or .rpm on the machine that runs Ansible. If empty, the package comes from the machines' repositories.
quorumfence_package_file: ""
quorumfence_cluster_name: quorumfence
# Arms a cluster that was never armed. One that somebody disarmed stays so.
quorumfence_arm: false
# Removes the hosts, segments, locations and notification targets that the inventory lacks.
quorumfence_prune: false
# Keeps the probes and fencing devices that a host's variables lack.
quorumfence_merge: false

# Parts of the site file. Segments, locations and targets are mappings from a name to its values.
quorumfence_settings: {}
quorumfence_locations: {}
quorumfence_segments: {}
quorumfence_notifications: {}

# Where the others reach a controller. It is used once, when the controller joins.
quorumfence_address: "{{ ansible_host | default(inventory_hostname) }}"
# Keys of controller.toml and agent.toml.
quorumfence_controller_config: {}
quorumfence_agent_config: {}
# For a libvirt whose socket only root may use, as in Kolla's container. The agent still has no capabilities.
quorumfence_agent_as_root: false
# For a libvirt in a container: installs the start guard with its libraries, and Ceph's library for the agent. The playbook
# prints the mounts that the container lacks, and never restarts it.
quorumfence_libvirt_in_container: false

# For Ceph fencing: the controllers' keyring, its user, and a ceph.conf for those that lack one. The files are on the machine
# that runs Ansible.
quorumfence_ceph_keyring: ""
quorumfence_ceph_user: quorumfence
quorumfence_ceph_config: ""

# An administrator's clouds.yaml on the machine that runs Ansible, and the cloud's name in it. Segments then belong to Nova.
quorumfence_openstack_clouds: ""
quorumfence_openstack_cloud: ""
# With false, the controllers' credential may do all that an administrator may. It is for a Cinder that refuses access rules.
quorumfence_openstack_access_rules: true
# With these, controllers serve the Masakari API, and it is registered in Keystone.
quorumfence_masakari_url: ""
quorumfence_masakari_internal_url: "{{ quorumfence_masakari_url }}"
# A load balancer on the same machine has this port at its virtual address, so not every address is bound.
quorumfence_masakari_listen: "{{ quorumfence_advertise | regex_replace('7420$', '15868') }}"

# Whether the upgrade raises the cluster version at its end. After that there is no way back.
quorumfence_upgrade_finish: true
# The removal needs the first. The second also deletes the keys and the cluster's history.
quorumfence_remove: false
quorumfence_remove_data: false

# Each hypervisor has these, which are read from the inventory and have no value here:
#   quorumfence_host_name      its name in the cluster; default: its name in the inventory
#   quorumfence_segment        default: the segment that it is in, or else "default"
#   quorumfence_ping           addresses to ping; default: that of ansible_host, or of its name
#   quorumfence_health, quorumfence_reserved, quorumfence_compute_name
#   quorumfence_bmc_user, quorumfence_bmc_password
#   quorumfence_bmc_address    default: what in-band IPMI says, which must lie in quorumfence_bmc_network if that is set
#   quorumfence_bmc_driver, quorumfence_bmc_options, quorumfence_bmc_secrets, quorumfence_bmc_bind_identity
#   quorumfence_vouch          your word for levels of outlets, as in a site file
#   quorumfence_fencing        further devices as in a site file, but with the secrets themselves
