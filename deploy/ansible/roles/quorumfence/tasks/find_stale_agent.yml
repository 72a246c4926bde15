---
- name: Compare the running agent with its files
  ansible.builtin.script: needs-restart.sh agent /etc/quorumfence/agent.d/50-ansible.toml {{ quorumfence_agent_drop_in }}
  check_mode: false
  changed_when: false
  register: quorumfence_restart

- name: Note whether it needs a restart
  ansible.builtin.set_fact:
    quorumfence_agent_is_stale: "{{ 'yes' in quorumfence_restart.stdout or 'agent' in quorumfence_planned_restarts | default([]) }}"
