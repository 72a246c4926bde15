---
# Gives a libvirt in a container the start guard. It signals libvirt to look for hooks, and never restarts its container.
- name: Install Ceph's library, with which the agent removes a dead host's RBD locks
  ansible.builtin.package:
    name: librbd1

- name: Install the start guard for the container
  ansible.builtin.command:
    argv: [quorumfence, agent, guard, install, --container, --output, json]
  register: quorumfence_guard
  changed_when: quorumfence_guard.rc == 0 and (quorumfence_guard.stdout | from_json)['items'][0].changed
  when: not ansible_check_mode

- name: Note the mounts that the container lacks
  ansible.builtin.set_fact:
    quorumfence_missing_mounts: "{{ (quorumfence_guard.stdout | from_json)['items'][0].missingMounts }}"
  when: not ansible_check_mode
