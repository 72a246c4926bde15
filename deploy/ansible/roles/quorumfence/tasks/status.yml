---
- name: Read the cluster's status  # noqa: run-once[task]
  ansible.builtin.command:
    argv: [quorumfence, status, --output, json]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  check_mode: false
  changed_when: false
  register: quorumfence_status_read
