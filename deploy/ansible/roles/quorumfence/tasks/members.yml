---
- name: List the controllers  # noqa: run-once[task]
  ansible.builtin.command:
    argv: [quorumfence, member, list, --output, json]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  check_mode: false
  changed_when: false
  register: quorumfence_member_list
