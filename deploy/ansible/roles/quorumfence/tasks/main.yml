---
- name: Refuse to run outside the playbooks
  ansible.builtin.fail:
    msg: The order of the machines matters. Use the playbook quorumfence.ha.deploy.
