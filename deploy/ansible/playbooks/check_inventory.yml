---
# The other playbooks begin with this one. It names neither group, because Ansible skips a play whose groups are missing.
- name: Check the inventory
  hosts: all:localhost
  gather_facts: false
  tasks:
    - name: Check that both groups have machines  # noqa: run-once[task]
      ansible.builtin.assert:
        that: groups | quorumfence.ha.group_problems | length == 0
        fail_msg: "{{ groups | quorumfence.ha.group_problems | join(' ') }}"
        quiet: true
      run_once: true
