---
# Runs quorumfence_join_argv where quorumfence_joins is true, with a token for quorumfence_join_role.
# The token goes by standard input: Ansible puts a task's environment on a command line.
- name: Read the controllers' addresses  # noqa: run-once[task]
  ansible.builtin.command:
    argv: [quorumfence, member, list, --output, json]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  changed_when: false
  register: quorumfence_member_list

- name: Create a join token
  ansible.builtin.command:
    argv: [quorumfence, token, create, --role, "{{ quorumfence_join_role }}", --ttl, 30m]
  delegate_to: "{{ quorumfence_admin }}"
  when: quorumfence_joins
  changed_when: true
  no_log: true
  register: quorumfence_token

- name: Join as {{ quorumfence_join_role }}
  vars:
    quorumfence_voters: "{{ quorumfence_members | selectattr('role', 'eq', 'voter') | map(attribute='address') }}"
  ansible.builtin.command:
    argv: "{{ quorumfence_join_argv + ['--token-file', '-'] + ['--controller'] | product(quorumfence_voters) | flatten }}"
    stdin: "{{ quorumfence_token.stdout }}"
  when: quorumfence_joins
  changed_when: true
  failed_when: false
  no_log: true
  register: quorumfence_joined

- name: Show why the join failed
  ansible.builtin.fail:
    msg: "{{ quorumfence_joined.stderr }}"
  when: quorumfence_joins and quorumfence_joined.rc != 0
