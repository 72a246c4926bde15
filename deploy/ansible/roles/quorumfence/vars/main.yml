---
quorumfence_name: "{{ quorumfence_host_name | default(inventory_hostname) | lower }}"
quorumfence_controller_file: /var/lib/quorumfence/controller.toml
quorumfence_agent_file: /var/lib/quorumfence-agent/agent.toml
quorumfence_context_file: ~/.config/quorumfence/operator.toml
quorumfence_credential_file: /etc/quorumfence/clouds.yaml
quorumfence_agent_drop_in: /etc/systemd/system/quorumfence-agent.service.d/50-ansible.conf
quorumfence_advertise: "{{ '[%s]' % quorumfence_address if ':' in quorumfence_address else quorumfence_address }}:7420"
# By this reason a later run recognises a maintenance that an interrupted one began.
quorumfence_maintenance_reason: Ansible restarts the agent
quorumfence_members: "{{ (quorumfence_member_list.stdout | from_json)['items'] }}"
quorumfence_status: "{{ (quorumfence_status_read.stdout | from_json)['items'][0] }}"
quorumfence_host: "{{ (quorumfence_host_read.stdout | from_json)['items'][0] }}"
quorumfence_listen: "{{ ['--listen', '[::]:7420'] if ':' in quorumfence_address else [] }}"
quorumfence_controller_keys: >-
  {{ ({'openstack': {'clouds': quorumfence_credential_file}} if quorumfence_openstack_clouds != '' else {})
  | combine({'masakari_listen': quorumfence_masakari_listen, 'masakari_keystone': true} if quorumfence_masakari_url != '' else {})
  | combine(quorumfence_controller_config, recursive=true) }}
# The site file and its secrets.
quorumfence_generated: >-
  {{ groups['quorumfence_hypervisors'] | default([]) | quorumfence.ha.site(hostvars,
  settings=quorumfence_settings, locations=quorumfence_locations, segments=quorumfence_segments,
  notifications=quorumfence_notifications, instances='nova' if quorumfence_openstack_clouds != '' else '') }}

quorumfence_own_segment: "{{ quorumfence_segments[quorumfence_segment | default('default')] | default({}, true) }}"
quorumfence_systemd_drop_in: /etc/systemd/system.conf.d/quorumfence.conf
quorumfence_modules_file: /etc/modules-load.d/quorumfence.conf
