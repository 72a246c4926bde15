---
- name: Install Ceph's library
  ansible.builtin.package:
    name: librbd1

- name: Make Ceph's directory
  ansible.builtin.file:
    path: /etc/ceph
    state: directory
    mode: "0755"

- name: Copy Ceph's configuration, unless the machine has one
  ansible.builtin.copy:
    src: "{{ quorumfence_ceph_config | quorumfence.ha.local_path }}"
    dest: /etc/ceph/ceph.conf
    force: false
    mode: "0644"
  when: quorumfence_ceph_config != ''

- name: Copy the keyring
  ansible.builtin.copy:
    src: "{{ quorumfence_ceph_keyring | quorumfence.ha.local_path }}"
    dest: /etc/ceph/ceph.client.{{ quorumfence_ceph_user }}.keyring
    owner: root
    group: quorumfence
    mode: "0640"
  no_log: true
