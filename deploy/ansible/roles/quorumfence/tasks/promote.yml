---
- name: Read this controller's address
  ansible.builtin.command:
    argv: [sed, -n, 's/^advertise = "\(.*\)"$/\1/p', "{{ quorumfence_controller_file }}"]
  check_mode: false
  changed_when: false
  register: quorumfence_own_address

- name: List the controllers
  ansible.builtin.include_tasks: members.yml

- name: Find this controller among them
  ansible.builtin.set_fact:
    quorumfence_member: "{{ quorumfence_members | selectattr('address', 'eq', quorumfence_own_address.stdout) | first | default({}) }}"

- name: Check that it is a member
  ansible.builtin.assert:
    that: quorumfence_member != {}
    fail_msg: >-
      The cluster has no controller at {{ quorumfence_own_address.stdout }}. If this one was removed, stop it and empty
      /var/lib/quorumfence, apart from the link controller.d, so that it joins again.
    quiet: true

- name: Give it a vote
  ansible.builtin.command:
    argv: [quorumfence, member, add, "{{ quorumfence_member.name }}", --promote, --wait, --timeout, 10m]
    removes: "{{ quorumfence_program_file }}"
  delegate_to: "{{ quorumfence_admin }}"
  throttle: 1
  when: quorumfence_member.role != 'voter'
