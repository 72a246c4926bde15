---
- name: Wait until every voter answers and has caught up
  ansible.builtin.command:
    argv: [quorumfence, member, list, --output, json]
  delegate_to: "{{ quorumfence_admin }}"
  changed_when: false
  register: quorumfence_member_list
  vars:
    quorumfence_voters: "{{ quorumfence_members | selectattr('role', 'eq', 'voter') }}"
  until:
    - quorumfence_member_list.rc == 0
    - quorumfence_voters | rejectattr('answers') | length == 0
    - quorumfence_voters | selectattr('behind') | selectattr('behind', 'gt', 100) | length == 0
  retries: 150
  delay: 2
