---
- name: Upgrade the package
  ansible.builtin.include_tasks: package.yml
  vars:
    quorumfence_upgrades: true

- name: Restart the agent
  ansible.builtin.include_tasks: restart_agent.yml
