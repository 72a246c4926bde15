---
- name: List the controllers
  ansible.builtin.include_tasks: members.yml

- name: Finish the upgrade if it has reached every machine  # noqa: run-once[task]
  vars:
    quorumfence_left_out: >-
      {{ ansible_play_hosts_all | difference(ansible_play_hosts) + quorumfence_postponed + quorumfence_silent_voters }}
    quorumfence_raises: "{{ quorumfence_upgrade_finish | bool and ansible_limit is not defined and quorumfence_left_out | length == 0 }}"
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    - name: Raise the cluster version
      ansible.builtin.command:
        argv: [quorumfence, cluster, upgrade, --yes, --output, json]
        removes: "{{ quorumfence_program_file }}"
      when: quorumfence_raises
      register: quorumfence_raised
      changed_when: >-
        ansible_check_mode or (quorumfence_raised.rc == 0 and (quorumfence_raised.stdout | from_json)['items'][0].logIndex is not none)

    - name: Say what is left
      ansible.builtin.debug:
        msg: >-
          The upgrade is not complete, because it could not reach or restart {{ quorumfence_left_out | join(', ') }}.
          {{ 'No agent was upgraded, since the controllers go first.' if quorumfence_postponed | length > 0 else '' }}
          The cluster version stays as it is. Run this playbook again when all machines answer.
      when: quorumfence_left_out | length > 0

- name: Show what the doctor finds now  # noqa: run-once[task]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    - name: Run the doctor
      ansible.builtin.command:
        argv: [quorumfence, doctor]
      check_mode: false
      changed_when: false
      failed_when: false
      register: quorumfence_doctor

    - name: Show the doctor's findings
      ansible.builtin.debug:
        msg: "{{ quorumfence_doctor.stdout_lines + quorumfence_doctor.stderr_lines }}"

- name: Fail if the old release still runs  # noqa: run-once[task]
  ansible.builtin.fail:
    msg: The controllers on {{ quorumfence_postponed | join(', ') }} still wait for their restart, so the upgrade has failed.
  run_once: true
  when: quorumfence_postponed | length > 0 and not ansible_check_mode
