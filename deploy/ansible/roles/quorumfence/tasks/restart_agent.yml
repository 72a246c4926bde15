---
# Maintenance keeps the host from being fenced, also with an agent of release 0.1.0, which announces no stop.
# If the agent does not come back, the host stays in maintenance.
- name: See whether the agent needs a restart
  ansible.builtin.script: needs-restart.sh agent /etc/quorumfence/agent.d/50-ansible.toml {{ quorumfence_agent_drop_in }}
  changed_when: false
  register: quorumfence_restart

- name: Read the host's state
  ansible.builtin.command:
    argv: [quorumfence, host, show, "{{ quorumfence_name }}", --output, json]
  delegate_to: "{{ quorumfence_admin }}"
  changed_when: false
  register: quorumfence_host_read

- name: Restart the agent
  when: "'yes' in quorumfence_restart.stdout"
  block:
    - name: Begin maintenance
      ansible.builtin.command:
        argv: [quorumfence, host, maintenance, "on", "{{ quorumfence_name }}", --reason, "{{ quorumfence_maintenance_reason }}"]
      delegate_to: "{{ quorumfence_admin }}"
      when: quorumfence_host.state == 'up' and quorumfence_host.maintenance is none
      changed_when: true

    - name: Restart the agent
      ansible.builtin.systemd_service:
        name: quorumfence-agent.service
        state: restarted
        daemon_reload: true

- name: Wait until the controllers hear the agent
  ansible.builtin.command:
    argv: [quorumfence, host, show, "{{ quorumfence_name }}", --output, json]
  delegate_to: "{{ quorumfence_admin }}"
  changed_when: false
  register: quorumfence_host_read
  until:
    - quorumfence_host_read.rc == 0
    - quorumfence_host.attending and quorumfence_host.memoryMib is not none
    - >-
      quorumfence_host.maintenance != quorumfence_maintenance_reason
      or (quorumfence_host.state == 'up' and quorumfence_host.votes | rejectattr('verdict', 'eq', 'alive') | length == 0)
  retries: 60
  delay: 2

- name: End maintenance
  ansible.builtin.command:
    argv: [quorumfence, host, maintenance, "off", "{{ quorumfence_name }}", --reason, "{{ quorumfence_maintenance_reason }}"]
  delegate_to: "{{ quorumfence_admin }}"
  when: quorumfence_host.maintenance == quorumfence_maintenance_reason
  changed_when: true
