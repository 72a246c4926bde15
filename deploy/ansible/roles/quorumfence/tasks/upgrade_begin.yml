---
- name: Find the cluster
  ansible.builtin.include_tasks: require_cluster.yml

- name: Take a backup  # noqa: run-once[task]
  ansible.builtin.command:
    argv: [quorumfence, cluster, backup, "/var/lib/quorumfence/before-upgrade-{{ now(utc=true, fmt='%Y%m%d%H%M%S') }}.backup"]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  changed_when: true
