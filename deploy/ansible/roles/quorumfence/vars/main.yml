---
quorumfence_name: "{{ quorumfence_host_name | default(inventory_hostname) | lower }}"
quorumfence_controller_file: /var/lib/quorumfence/controller.toml
quorumfence_agent_file: /var/lib/quorumfence-agent/agent.toml
quorumfence_context_file: ~/.config/quorumfence/operator.toml
# Each kind has its own file, so that a change of the kind makes a credential, and restarts the controllers with it.
quorumfence_credential_file: /etc/quorumfence/clouds{{ '' if quorumfence_openstack_access_rules | bool else '-without-rules' }}.yaml
quorumfence_ca_file: /etc/quorumfence/openstack-ca.pem
quorumfence_agent_drop_in: /etc/systemd/system/quorumfence-agent.service.d/50-ansible.conf
quorumfence_advertise: "{{ '[%s]' % quorumfence_address if ':' in quorumfence_address else quorumfence_address }}:7420"
# By this reason a later run recognises a maintenance that an interrupted one began.
quorumfence_maintenance_reason: Ansible restarts the agent
quorumfence_members: "{{ (quorumfence_member_list.stdout | from_json)['items'] }}"
quorumfence_voters: "{{ quorumfence_members | selectattr('role', 'eq', 'voter') }}"
quorumfence_silent_voters: "{{ quorumfence_voters | rejectattr('answers') | map(attribute='address') }}"
quorumfence_status: "{{ (quorumfence_status_read.stdout | from_json)['items'][0] }}"
quorumfence_host: "{{ (quorumfence_host_read.stdout | from_json)['items'][0] }}"
quorumfence_listen: "{{ ['--listen', '[::]:7420'] if ':' in quorumfence_address else [] }}"
quorumfence_controller_keys: >-
  {{ ({'openstack': {'clouds': quorumfence_credential_file}} if quorumfence_openstack_clouds != '' else {})
  | combine({'masakari_listen': quorumfence_masakari_listen, 'masakari_keystone': true} if quorumfence_masakari_url != '' else {})
  | combine(quorumfence_controller_config, recursive=true) }}
quorumfence_clouds_text: "{{ lookup('ansible.builtin.file', quorumfence_openstack_clouds | quorumfence.ha.local_path, rstrip=false) }}"
# An openrc file is not YAML, and is passed on as it is.
quorumfence_cloud_ca_named: >-
  {{ quorumfence_clouds_text | from_yaml | quorumfence.ha.ca_file(quorumfence_openstack_cloud)
  if quorumfence_clouds_text is search('clouds"?:') else '' }}
# Empty unless that file is on the machine that runs Ansible. Otherwise the controllers must have it already.
quorumfence_cloud_ca: "{{ quorumfence_cloud_ca_named if (quorumfence_cloud_ca_named | quorumfence.ha.local_path) is file else '' }}"
# With this as 'removes', --check reports a command as a change instead of skipping it.
quorumfence_program_file: /usr/bin/quorumfence
# Controllers that could not be restarted, because the quorum would have gone with them.
quorumfence_postponed: >-
  {{ groups['quorumfence_controllers'] | map('extract', hostvars) | selectattr('quorumfence_restart_is_postponed', 'defined')
  | map(attribute='inventory_hostname') }}
quorumfence_site_argv: >-
  {{ ['--secrets', '-', '--yes', '--output', 'json']
  + (['--prune'] if quorumfence_prune | bool else ['--merge'] if quorumfence_merge | bool else []) }}
quorumfence_site_text: "# Written by Ansible.\n{{ quorumfence_generated.site | to_nice_yaml(indent=2, sort_keys=false) }}"
# The site file and its secrets.
quorumfence_generated: >-
  {{ groups['quorumfence_hypervisors'] | default([]) | quorumfence.ha.site(hostvars,
  settings=quorumfence_settings, locations=quorumfence_locations, segments=quorumfence_segments,
  notifications=quorumfence_notifications, addresses=quorumfence_probe_addresses,
  known=quorumfence_known | default({}),
  instances='nova' if quorumfence_openstack_clouds != '' else '') }}

quorumfence_own_segment: "{{ quorumfence_segments[quorumfence_segment | default('default')] | default({}, true) }}"
quorumfence_systemd_drop_in: /etc/systemd/system.conf.d/quorumfence.conf
quorumfence_modules_file: /etc/modules-load.d/quorumfence.conf
