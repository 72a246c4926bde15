---
- name: Raise the cluster version  # noqa: run-once[task]
  ansible.builtin.command:
    argv: [quorumfence, cluster, upgrade, --yes, --output, json]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  when: quorumfence_upgrade_finish | bool and ansible_limit is not defined
  register: quorumfence_raised
  changed_when: quorumfence_raised.rc == 0 and (quorumfence_raised.stdout | from_json)['items'][0].logIndex is not none

- name: Show what the doctor finds now  # noqa: run-once[task]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    - name: Run the doctor
      ansible.builtin.command:
        argv: [quorumfence, doctor]
      changed_when: false
      failed_when: false
      register: quorumfence_doctor

    - name: Show the doctor's findings
      ansible.builtin.debug:
        msg: "{{ quorumfence_doctor.stdout_lines + quorumfence_doctor.stderr_lines }}"
