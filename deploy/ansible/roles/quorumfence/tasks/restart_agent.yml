---
# Maintenance keeps the host from being fenced, also with an agent of release 0.1.0, which announces no stop.
# If the agent does not come back, the host stays in maintenance.
- name: Read the host's state
  ansible.builtin.command:
    argv: [quorumfence, host, show, "{{ quorumfence_name }}", --output, json]
  delegate_to: "{{ quorumfence_admin }}"
  check_mode: false
  changed_when: false
  register: quorumfence_host_read

- name: Begin maintenance
  ansible.builtin.command:
    argv: [quorumfence, host, maintenance, "on", "{{ quorumfence_name }}", --reason, "{{ quorumfence_maintenance_reason }}"]
    removes: "{{ quorumfence_program_file }}"
  delegate_to: "{{ quorumfence_admin }}"
  when: quorumfence_host.state == 'up' and quorumfence_host.maintenance is none

- name: Restart the agent
  ansible.builtin.systemd_service:
    name: quorumfence-agent.service
    state: restarted
    daemon_reload: true

- name: Wait for the agent
  ansible.builtin.include_tasks: wait_for_agent.yml
