---
- name: Check that the removal is meant
  ansible.builtin.assert:
    that:
      - quorumfence_remove | bool
      - ansible_limit is not defined
    fail_msg: >-
      This removes Quorumfence from all machines, so give --extra-vars quorumfence_remove=true and no --limit.
      For a single host, see deploy/docs/tasks/remove-a-host.md in the manual.
    quiet: true

- name: Find the cluster
  ansible.builtin.include_tasks: find_cluster.yml

- name: See which controllers run  # noqa: run-once[task] command-instead-of-module
  ansible.builtin.command:
    argv: [systemctl, is-active, quorumfence-controller.service]
  delegate_to: "{{ item }}"
  loop: "{{ groups['quorumfence_controllers'] }}"
  run_once: true
  changed_when: false
  failed_when: false
  register: quorumfence_running

# An interrupted removal may leave a minority, which can neither be disarmed nor fence. Only then may this fail.
- name: Disarm the cluster, so that no host is fenced when its agent stops  # noqa: run-once[task]
  ansible.builtin.command:
    argv: [quorumfence, disarm, --reason, removed by Ansible, --yes]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  when: quorumfence_running.results | selectattr('rc', 'eq', 0) | length > 0
  register: quorumfence_disarmed
  changed_when: quorumfence_disarmed.rc == 0
  failed_when:
    - quorumfence_disarmed.rc != 0
    - quorumfence_running.results | selectattr('rc', 'eq', 0) | length * 2 > quorumfence_running.results | length
