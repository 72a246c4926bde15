---
- name: Find the cluster
  ansible.builtin.include_tasks: find_cluster.yml

- name: Check that there is a cluster
  ansible.builtin.assert:
    that: quorumfence_admin != ''
    fail_msg: There is no cluster yet. Run quorumfence.ha.deploy, without --limit.
    quiet: true
