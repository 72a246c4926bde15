---
# Sets quorumfence_admin to the controller on which operators' commands run; it is empty if there is no cluster.
# All controllers are asked, also outside --limit, so that a reinstalled one never founds a second cluster.
- name: Check the inventory
  ansible.builtin.assert:
    that:
      - groups['quorumfence_controllers'] | default([]) | length > 0
      - not ansible_check_mode
    fail_msg: The group quorumfence_controllers needs machines, and --check is not supported.
    quiet: true

- name: Look for controllers and operators  # noqa: run-once[task]
  ansible.builtin.shell:
    cmd: >-
      if test -e {{ quorumfence_controller_file }}; then echo controller; fi;
      if test -e {{ quorumfence_context_file }}; then echo operator; fi
  delegate_to: "{{ item }}"
  loop: "{{ groups['quorumfence_controllers'] }}"
  run_once: true
  ignore_unreachable: true
  changed_when: false
  register: quorumfence_search

- name: Choose the machine for operators' commands
  vars:
    quorumfence_answers: "{{ quorumfence_search.results | selectattr('stdout_lines', 'defined') }}"
  ansible.builtin.set_fact:
    quorumfence_admin: >-
      {{ quorumfence_answers | selectattr('stdout_lines', 'eq', ['controller', 'operator']) | map(attribute='item') | first | default('') }}
    quorumfence_is_new: >-
      {{ quorumfence_answers | selectattr('stdout', 'eq', '') | length == groups['quorumfence_controllers'] | length }}

- name: Check that the cluster can be operated
  ansible.builtin.assert:
    that: quorumfence_admin != '' or quorumfence_is_new
    fail_msg: >-
      No controller that answers has both {{ quorumfence_controller_file }} and {{ quorumfence_context_file }}, and a cluster may
      exist. A new one is created only if all controllers answer and have neither.
    quiet: true
