---
- name: Find the cluster
  ansible.builtin.include_tasks: find_cluster.yml

- name: Check that there is a cluster  # noqa: run-once[task]
  ansible.builtin.assert:
    that: not quorumfence_is_new
    fail_msg: There is no cluster yet. Run quorumfence.ha.deploy, without --limit.
    quiet: true
  run_once: true

- name: Take a backup  # noqa: run-once[task]
  ansible.builtin.command:
    argv: [quorumfence, cluster, backup, "/var/lib/quorumfence/before-upgrade-{{ now(utc=true, fmt='%Y%m%d%H%M%S') }}.backup"]
    removes: "{{ quorumfence_program_file }}"
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
