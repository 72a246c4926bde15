---
- name: Find the cluster
  ansible.builtin.include_tasks: require_cluster.yml

- name: Apply the site file  # noqa: run-once[task]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    - name: Write the site file
      ansible.builtin.copy:
        content: "# Written by Ansible.\n{{ quorumfence_generated.site | to_nice_yaml(indent=2, sort_keys=false) }}"
        dest: /etc/quorumfence/site.yaml
        mode: "0644"

    - name: Apply it, with the secrets on standard input
      ansible.builtin.command:
        argv: >-
          {{ ['quorumfence', 'site', 'apply', '/etc/quorumfence/site.yaml', '--secrets', '-', '--yes', '--output', 'json']
          + (['--prune'] if quorumfence_prune | bool else ['--merge'] if quorumfence_merge | bool else []) }}
        stdin: "{{ quorumfence_generated.secrets | to_json(ensure_ascii=false) }}"
      no_log: true
      register: quorumfence_apply
      failed_when: false
      changed_when: quorumfence_apply.stdout != '' and (quorumfence_apply.stdout | from_json)['items'] | selectattr('applied') | length > 0

    - name: Show the plan and its result
      ansible.builtin.debug:
        msg: "{{ quorumfence_apply.stderr_lines }}"
      failed_when: quorumfence_apply.rc != 0

- name: Register the Masakari API in Keystone
  ansible.builtin.include_tasks: openstack.yml
  vars:
    quorumfence_openstack_argv: [register, --url, "{{ quorumfence_masakari_url }}", --internal-url, "{{ quorumfence_masakari_internal_url }}"]
  when: quorumfence_openstack_clouds != '' and quorumfence_masakari_url != ''

- name: Read the status
  ansible.builtin.include_tasks: status.yml

- name: Check and arm the cluster  # noqa: run-once[task]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    # A new host is admitted within seconds.
    - name: Run the doctor
      ansible.builtin.command:
        argv: [quorumfence, doctor]
      changed_when: false
      register: quorumfence_doctor
      until: quorumfence_doctor.rc == 0
      retries: 5
      delay: 5
      ignore_errors: true

    - name: Show the doctor's findings
      ansible.builtin.debug:
        msg: "{{ quorumfence_doctor.stdout_lines + quorumfence_doctor.stderr_lines }}"
      failed_when: quorumfence_doctor.rc != 0

    - name: Arm the cluster
      ansible.builtin.command:
        argv: [quorumfence, arm, --reason, deployed by Ansible]
      when: quorumfence_arm | bool and quorumfence_status.neverArmed
      changed_when: true

    - name: Say that the cluster is disarmed
      ansible.builtin.debug:
        msg: The cluster is disarmed ({{ quorumfence_status.armedReason }}), and fences nothing until 'quorumfence arm'.
      when: not quorumfence_status.armed and not (quorumfence_arm | bool and quorumfence_status.neverArmed)
