---
# Runs quorumfence_join_argv where quorumfence_joins is true, with a token for quorumfence_join_role.
# The token goes by standard input: Ansible puts a task's environment on a command line.
- name: Read the controllers' addresses
  ansible.builtin.include_tasks: members.yml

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
    quorumfence_addresses: "{{ quorumfence_voters | map(attribute='address') }}"
  ansible.builtin.command:
    argv: "{{ quorumfence_join_argv + ['--token-file', '-'] + ['--controller'] | product(quorumfence_addresses) | flatten }}"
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
