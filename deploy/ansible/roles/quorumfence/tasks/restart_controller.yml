---
- name: Skip a cluster that is only planned
  ansible.builtin.meta: end_role
  when: ansible_check_mode and quorumfence_is_new

- name: Compare the running controller with its files
  ansible.builtin.script: needs-restart.sh controller /etc/quorumfence/controller.d/50-ansible.toml {{ quorumfence_ca_file }}
  check_mode: false
  changed_when: false
  register: quorumfence_restart

- name: Skip a controller that needs no restart
  ansible.builtin.meta: end_role
  when:
    - "'yes' not in quorumfence_restart.stdout"
    - "'controller' not in quorumfence_planned_restarts | default([])"

- name: List the controllers
  ansible.builtin.include_tasks: members.yml

- name: Note the voters that do not answer
  ansible.builtin.set_fact:
    quorumfence_excused: "{{ quorumfence_silent_voters }}"

# One or two voters always lose their quorum for a restart; with a silent one among more, that can wait.
- name: Postpone a restart that would cost the quorum
  when:
    - quorumfence_excused | length > 0
    - (quorumfence_voters | length - quorumfence_excused | length - 1) * 2 <= quorumfence_voters | length
  block:
    - name: Say why
      ansible.builtin.debug:
        msg: >-
          The controller on {{ inventory_hostname }} is not restarted: the quorum needs it while
          {{ quorumfence_excused | join(', ') }} does not answer. Run this playbook again when that is repaired.

    - name: Note it
      ansible.builtin.set_fact:
        quorumfence_restart_is_postponed: true

    - name: Skip the restart
      ansible.builtin.meta: end_role

- name: Check the quorum before
  ansible.builtin.include_tasks: wait_for_voters.yml

- name: Restart the controller
  ansible.builtin.systemd_service:
    name: quorumfence-controller.service
    state: restarted
    daemon_reload: true

- name: Check the quorum afterwards
  ansible.builtin.include_tasks: wait_for_voters.yml
