---
- name: Check that the removal is meant
  ansible.builtin.assert:
    that:
      - quorumfence_remove | bool
      - ansible_limit is not defined
    fail_msg: >-
      This removes Quorumfence from all machines, so give --extra-vars quorumfence_remove=true and no --limit.
      For a single host, see deploy/docs/guide.md in the manual.
    quiet: true

- name: Find the cluster
  ansible.builtin.include_tasks: find_cluster.yml

- name: See which controllers run  # noqa: run-once[task] command-instead-of-module
  ansible.builtin.command:
    argv: [systemctl, is-active, quorumfence-controller.service]
  delegate_to: "{{ item }}"
  loop: "{{ quorumfence_reachable_controllers }}"
  run_once: true
  check_mode: false
  changed_when: false
  failed_when: false
  register: quorumfence_running

# An interrupted removal may leave a minority, which can neither be disarmed nor fence. Only then may this fail.
- name: Disarm the cluster, so that no host is fenced when its agent stops  # noqa: run-once[task]
  vars:
    # A controller that Ansible cannot reach may still be running.
    quorumfence_may_run: >-
      {{ groups['quorumfence_controllers'] | length - quorumfence_running.results | rejectattr('rc', 'eq', 0) | length }}
  ansible.builtin.command:
    argv: [quorumfence, disarm, --reason, removed by Ansible, --yes]
    removes: "{{ quorumfence_program_file if ansible_check_mode else omit }}"
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  when: quorumfence_may_run > 0
  register: quorumfence_disarmed
  changed_when: quorumfence_disarmed.rc == 0
  failed_when:
    - quorumfence_disarmed.rc != 0
    - quorumfence_may_run * 2 > groups['quorumfence_controllers'] | length
