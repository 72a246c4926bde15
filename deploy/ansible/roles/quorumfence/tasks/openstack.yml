---
# Runs quorumfence_openstack_argv once, with a temporary copy of the administrator's clouds.yaml.
- name: Run a command with the OpenStack administrator's login  # noqa: run-once[task]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  check_mode: false
  block:
    - name: Make a private directory
      ansible.builtin.tempfile:
        state: directory
      changed_when: false
      register: quorumfence_private

    - name: Copy the administrator's login
      ansible.builtin.copy:
        content: >-
          {{ quorumfence_clouds_text | quorumfence.ha.with_ca_file(quorumfence_cloud_ca, quorumfence_ca_file)
          if quorumfence_cloud_ca != '' else quorumfence_clouds_text }}
        dest: "{{ quorumfence_private.path }}/clouds.yaml"
        mode: "0600"
      no_log: true
      changed_when: false

    - name: Run openstack {{ quorumfence_openstack_argv[0] }}
      ansible.builtin.command:
        argv: >-
          {{ ['quorumfence', 'openstack'] + quorumfence_openstack_argv + (['--dry-run'] if quorumfence_is_dry_run | default(false) else [])
          + ['--clouds', quorumfence_private.path ~ '/clouds.yaml', '--cloud', quorumfence_openstack_cloud, '--output', 'json'] }}
      register: quorumfence_openstack
      changed_when: >-
        quorumfence_openstack.rc == 0 and (quorumfence_openstack.stdout | from_json)['items'] | map(attribute='previous', default='')
        != (quorumfence_openstack.stdout | from_json)['items'] | map(attribute='url', default='new')
  always:
    - name: Delete the administrator's login
      ansible.builtin.file:
        path: "{{ quorumfence_private.path }}"
        state: absent
      changed_when: false
