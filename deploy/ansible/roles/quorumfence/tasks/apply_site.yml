---
- name: Apply the site file  # noqa: run-once[task]
  vars:
    quorumfence_site_file: "{{ quorumfence_draft.path if ansible_check_mode else '/etc/quorumfence/site.yaml' }}"
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    - name: Make a temporary file for --check
      ansible.builtin.tempfile:
        suffix: -site.yaml
      when: ansible_check_mode
      check_mode: false
      changed_when: false
      register: quorumfence_draft

    - name: Write the site file
      ansible.builtin.copy:
        content: "{{ quorumfence_site_text }}"
        dest: "{{ quorumfence_site_file }}"
        mode: "0644"
      check_mode: false
      diff: "{{ ansible_diff_mode and not ansible_check_mode }}"
      register: quorumfence_written
      changed_when: quorumfence_written.changed and not ansible_check_mode

    - name: Apply it, with the secrets on standard input
      vars:
        quorumfence_items: "{{ (quorumfence_apply.stdout | from_json)['items'] if quorumfence_apply.stdout != '' else [] }}"
        quorumfence_causes: "{{ quorumfence_apply.stderr_lines | default([]) | select('match', '  because: ') }}"
      ansible.builtin.command:
        argv: >-
          {{ ['quorumfence', 'site', 'apply', quorumfence_site_file] + quorumfence_site_argv + (['--dry-run'] if ansible_check_mode else []) }}
        stdin: "{{ quorumfence_generated.secrets | to_json(ensure_ascii=false) }}"
      check_mode: false
      no_log: true
      register: quorumfence_apply
      # The first login to a cloud can be slow. Nothing else is retried, since a BMC may lock out a wrong password.
      # The last attempt does not fail here, where no_log would hide its error.
      until: >-
        quorumfence_causes | length == 0
        or quorumfence_causes | reject('search', 'Nova did not list') | length > 0
        or quorumfence_apply.attempts == 3
      retries: 3
      delay: 5
      failed_when: false
      changed_when: >-
        (quorumfence_items | selectattr('action', 'in', ['add', 'change', 'remove']) if ansible_check_mode
        else quorumfence_items | selectattr('applied')) | length > 0

    - name: Show the plan and its result
      ansible.builtin.debug:
        msg: "{{ quorumfence_apply.stderr_lines }}"
      failed_when: quorumfence_apply.rc != 0
  always:
    - name: Delete the temporary file
      ansible.builtin.file:
        path: "{{ quorumfence_draft.path }}"
        state: absent
      when: ansible_check_mode
      check_mode: false
      changed_when: false
