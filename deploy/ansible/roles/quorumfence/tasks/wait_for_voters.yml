---
# Those in quorumfence_excused did not answer before either.
- name: Wait until the voters answer and have caught up
  ansible.builtin.command:
    argv: [quorumfence, member, list, --output, json]
  delegate_to: "{{ quorumfence_admin }}"
  changed_when: false
  register: quorumfence_member_list
  until:
    - quorumfence_member_list.rc == 0
    - quorumfence_silent_voters | difference(quorumfence_excused) | length == 0
    - quorumfence_voters | selectattr('answers') | selectattr('behind') | selectattr('behind', 'gt', 100) | length == 0
  retries: 150
  delay: 2
  when: not ansible_check_mode
