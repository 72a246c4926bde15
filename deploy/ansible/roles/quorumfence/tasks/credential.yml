---
# Controllers get an application credential that allows only their own calls, and never the administrator's password.
- name: Look for the credential  # noqa: run-once[task]
  ansible.builtin.stat:
    path: "{{ quorumfence_credential_file }}"
    get_checksum: false
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  register: quorumfence_has_credential

# The name is unique, because Keystone may still have the credential of an earlier cluster.
- name: Create the credential
  ansible.builtin.include_tasks: openstack.yml
  vars:
    quorumfence_openstack_argv:
      - bootstrap-credential
      - --out={{ quorumfence_credential_file }}
      - --name=quorumfence-{{ quorumfence_cluster_name }}-{{ now(utc=true, fmt='%Y%m%d%H%M%S') }}
  when: not quorumfence_has_credential.stat.exists

- name: Read the credential  # noqa: run-once[task]
  ansible.builtin.slurp:
    src: "{{ quorumfence_credential_file }}"
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  no_log: true
  register: quorumfence_credential

- name: Give it to every controller
  ansible.builtin.copy:
    content: "{{ quorumfence_credential.content | b64decode }}"
    dest: "{{ quorumfence_credential_file }}"
    owner: quorumfence
    mode: "0600"
  no_log: true
