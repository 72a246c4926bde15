---
- name: Read the status
  ansible.builtin.include_tasks: status.yml

- name: Check the cluster's version  # noqa: run-once[task]
  ansible.builtin.assert:
    that: quorumfence_status.clusterVersion >= 4
    fail_msg: This cluster is of release 0.1.0. Run quorumfence.ha.upgrade first.
    quiet: true
  run_once: true
