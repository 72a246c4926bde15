---
# Sets quorumfence_admin to the controller on which operators' commands run, and quorumfence_is_new.
# The play must not have any_errors_fatal: a machine that does not answer here is left out of all later plays, which go on.
- name: Connect to the machines
  ansible.builtin.ping:

# All controllers are asked, also outside --limit, so that a reinstalled one never founds a second cluster.
# With run_once, ignore_unreachable alone would still end the play.
- name: Look for controllers and operators  # noqa: run-once[task] ignore-errors
  ansible.builtin.shell:
    cmd: >-
      if test -e {{ quorumfence_controller_file }}; then echo controller; fi;
      if test -e {{ quorumfence_context_file }}; then echo operator; fi
  delegate_to: "{{ item }}"
  loop: "{{ groups['quorumfence_controllers'] }}"
  run_once: true
  ignore_unreachable: true
  ignore_errors: true
  check_mode: false
  changed_when: false
  register: quorumfence_search

- name: Choose the machine for operators' commands  # noqa: run-once[task]
  vars:
    quorumfence_answers: "{{ quorumfence_search.results | select('success') | selectattr('stdout_lines', 'defined') }}"
  ansible.builtin.set_fact:
    quorumfence_reachable_controllers: "{{ quorumfence_answers | map(attribute='item') }}"
    quorumfence_admin: >-
      {{ quorumfence_answers | selectattr('stdout_lines', 'eq', ['controller', 'operator']) | map(attribute='item') | first | default('') }}
    quorumfence_is_new: >-
      {{ quorumfence_answers | selectattr('stdout', 'eq', '') | length == groups['quorumfence_controllers'] | length }}
  run_once: true

- name: Check that the cluster can be operated  # noqa: run-once[task]
  ansible.builtin.assert:
    that: quorumfence_admin != '' or quorumfence_is_new
    fail_msg: >-
      No controller that answers has both {{ quorumfence_controller_file }} and {{ quorumfence_context_file }}, and a cluster may
      exist. A new one is created only if all controllers answer and have neither.
      These answer: {{ quorumfence_reachable_controllers | join(', ') or 'none' }}.
    quiet: true
  run_once: true
