---
- name: Check that the files which variables name are there  # noqa: run-once[task]
  vars:
    quorumfence_path: "{{ lookup('ansible.builtin.vars', item) | quorumfence.ha.local_path }}"
  ansible.builtin.assert:
    that: quorumfence_path is file
    fail_msg: "{{ item }} names {{ quorumfence_path }}, which is not a file on the machine that runs Ansible."
    quiet: true
  loop: "{{ quorumfence_file_variables }}"
  when: lookup('ansible.builtin.vars', item) != ''
  run_once: true
