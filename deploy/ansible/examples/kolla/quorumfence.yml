---
# Give this file with --extra-vars, after Kolla's globals.yml, in which enable_masakari must be off.
enable_instance_ha: true
quorumfence_arm: true

# 'kolla-ansible post-deploy' writes this file.
quorumfence_openstack_clouds: /etc/kolla/clouds.yaml
quorumfence_openstack_cloud: kolla-admin-internal
# Kolla's HAProxy has no frontend for this port while enable_masakari is off. Add one, or name a controller here.
quorumfence_masakari_url: http://{{ kolla_internal_vip_address }}:15868

quorumfence_agent_as_root: true
quorumfence_agent_config:
  services: [kolla]

# Hosts without quorumfence_bmc_address in the inventory find it by in-band IPMI.
quorumfence_bmc_user: fence
quorumfence_bmc_network: 192.0.2.0/24
quorumfence_bmc_password: "{{ vault_bmc_password }}"
