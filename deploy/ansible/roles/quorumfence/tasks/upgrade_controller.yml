---
- name: Upgrade the package
  ansible.builtin.include_tasks: package.yml
  vars:
    quorumfence_upgrades: true

- name: Restart the controller
  ansible.builtin.include_tasks: restart_controller.yml
