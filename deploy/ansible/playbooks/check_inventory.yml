---
# The other playbooks begin with this one. It names neither group, because Ansible skips a play whose groups are missing.
- name: Check the inventory
  hosts: all:localhost
  gather_facts: false
  tasks:
    - name: Check the version of Ansible  # noqa: run-once[task]
      ansible.builtin.assert:
        that: ansible_version.full is version('2.19', '>=')
        fail_msg: >-
          This collection needs ansible-core 2.19 or later, and this is {{ ansible_version.full }}. Nothing was changed.
          If Kolla-Ansible needs the older one, install ansible-core into a virtual environment of its own, and run this
          playbook from there.
        quiet: true
      run_once: true

    - name: Check that both groups have machines  # noqa: run-once[task]
      ansible.builtin.assert:
        that: groups | quorumfence.ha.group_problems | length == 0
        fail_msg: "{{ groups | quorumfence.ha.group_problems | join(' ') }}"
        quiet: true
      run_once: true
