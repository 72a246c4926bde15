---
# Controllers get an application credential that allows only their own calls, and never the administrator's password.
- name: Copy the cloud's CA file
  ansible.builtin.copy:
    src: "{{ quorumfence_cloud_ca | quorumfence.ha.local_path }}"
    dest: "{{ quorumfence_ca_file }}"
    mode: "0644"
  when: quorumfence_cloud_ca != ''

- name: Look for the credential  # noqa: run-once[task]
  ansible.builtin.stat:
    path: "{{ quorumfence_credential_file }}"
    get_checksum: false
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  register: quorumfence_has_credential

- name: Plan a new credential
  when: ansible_check_mode and not quorumfence_has_credential.stat.exists
  ansible.builtin.debug:
    msg: The controllers would get a new application credential.
  changed_when: true

# The name is unique, because Keystone may still have the credential of an earlier cluster.
- name: Create the credential
  ansible.builtin.include_tasks: openstack.yml
  vars:
    quorumfence_openstack_argv: >-
      {{ ['bootstrap-credential', '--out=' ~ quorumfence_credential_file,
      '--name=quorumfence-' ~ quorumfence_cluster_name ~ '-' ~ now(utc=true, fmt='%Y%m%d%H%M%S')]
      + ([] if quorumfence_openstack_access_rules | bool else ['--without-access-rules']) }}
  when: not ansible_check_mode and not quorumfence_has_credential.stat.exists

- name: Read the credential  # noqa: run-once[task]
  ansible.builtin.slurp:
    src: "{{ quorumfence_credential_file }}"
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  no_log: true
  register: quorumfence_credential
  when: not ansible_check_mode or quorumfence_has_credential.stat.exists

- name: Give it to every controller
  ansible.builtin.copy:
    content: "{{ quorumfence_credential.content | b64decode }}"
    dest: "{{ quorumfence_credential_file }}"
    owner: quorumfence
    mode: "0600"
  no_log: true
  when: quorumfence_credential is not skipped
