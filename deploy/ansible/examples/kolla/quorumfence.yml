---
# Give this file with --extra-vars, after Kolla's globals.yml. If Masakari runs, follow the manual's page on moving from it.
enable_instance_ha: true
quorumfence_arm: true

# 'kolla-ansible post-deploy' writes this file.
quorumfence_openstack_clouds: /etc/kolla/clouds.yaml
quorumfence_openstack_cloud: kolla-admin-internal
# Up to 2026.1, Kolla's Cinder refuses a credential with access rules. Correct its service_type, as the manual's page on
# containers says. Or set this, which lets the controllers' credential do all that an administrator may.
# quorumfence_openstack_access_rules: false
# Kolla's HAProxy has no frontend for this port while enable_masakari is off. Add one, or name a controller here.
quorumfence_masakari_url: http://{{ kolla_internal_vip_address }}:15868

# Set this to true if all compute hosts reach every server's disks, as with Ceph or NFS as Nova's backend.
# With false, a server that does not boot from a volume is not recovered.
# instance_disks_are_shared: true

quorumfence_segments:
  default:
    instances: >-
      {{ 'nova-shared-disks' if instance_disks_are_shared
      | mandatory('Set instance_disks_are_shared: true if all compute hosts reach the disks of all servers, or else false.')
      | bool else 'nova' }}
    # A server that has crashed or hangs is restarted if it has the metadata HA_Enabled=True. A segment that you import
    # from Masakari gets the switches if you list it here too, with the last three lines as its rules.
    rules:
      restart_instances: true
      stay_in_segment: true
      restart_stalled_instances: true
      own_restart_attempts: true

quorumfence_libvirt_in_container: true
quorumfence_agent_as_root: true
quorumfence_agent_config:
  services: [kolla]

# Hosts without quorumfence_bmc_address in the inventory find it by in-band IPMI.
quorumfence_bmc_user: fence
quorumfence_bmc_network: 192.0.2.0/24
quorumfence_bmc_password: "{{ vault_bmc_password }}"
