---
- name: Plan a cluster that does not exist yet
  when: ansible_check_mode and quorumfence_is_new
  block:
    - name: Show the site file that would be applied  # noqa: run-once[task]
      ansible.builtin.debug:
        msg: "{{ quorumfence_site_text.splitlines() + (['The cluster would be armed.'] if quorumfence_arm | bool else []) }}"
      run_once: true
      changed_when: true

    - name: Skip the steps that need a cluster
      ansible.builtin.meta: end_role

- name: Find out what the cluster has  # noqa: run-once[task]
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    - name: List the segments and hosts that exist
      ansible.builtin.command:
        argv: [quorumfence, "{{ item }}", list, --output, json]
      loop: [segment, host]
      check_mode: false
      changed_when: false
      register: quorumfence_listed

    # An import from Masakari makes segments and moves hosts. Only the inventory's own word undoes that.
    - name: Note them
      ansible.builtin.set_fact:
        quorumfence_known:
          segments: "{{ (quorumfence_listed.results[0].stdout | from_json)['items'] }}"
          hosts: "{{ (quorumfence_listed.results[1].stdout | from_json)['items'] }}"

- name: Apply the site file
  ansible.builtin.include_tasks: apply_site.yml

# If nothing would change, the command shows the segment's rules.
- name: Set the recovery switches, which a site file does not hold  # noqa: run-once[task]
  ansible.builtin.command:
    argv: "{{ ['quorumfence', 'segment', 'recovery'] + item + ['--output', 'json'] }}"
  loop: "{{ quorumfence_segments | quorumfence.ha.switch_arguments }}"
  register: quorumfence_switched
  changed_when: quorumfence_switched.rc == 0 and 'rules' not in (quorumfence_switched.stdout | from_json)['items'][0]
  when: not ansible_check_mode
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true

# Masakari's own API may have held the port when the controllers started.
- name: Have the controllers open the port of the Masakari API
  ansible.builtin.systemd_service:
    name: quorumfence-controller.service
    state: reloaded
  changed_when: false
  when: quorumfence_masakari_url != '' and inventory_hostname in groups['quorumfence_controllers'] and not ansible_check_mode

- name: Read the status
  ansible.builtin.include_tasks: status.yml

- name: List the controllers
  ansible.builtin.include_tasks: members.yml

- name: Check the cluster  # noqa: run-once[task]
  vars:
    # The doctor always fails while a voter is silent, and the plan of --check may be what cures its findings.
    quorumfence_must_be_well: "{{ quorumfence_silent_voters | length == 0 and not ansible_check_mode }}"
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    # A new host is admitted within seconds.
    - name: Run the doctor
      ansible.builtin.command:
        argv: [quorumfence, doctor]
      check_mode: false
      changed_when: false
      register: quorumfence_doctor
      until: quorumfence_doctor.rc == 0 or not quorumfence_must_be_well
      retries: 5
      delay: 5
      ignore_errors: true

    - name: Show the doctor's findings
      vars:
        quorumfence_unguarded: >-
          {{ groups['quorumfence_hypervisors'] | default([]) | map('extract', hostvars)
          | selectattr('quorumfence_missing_mounts', 'defined') | selectattr('quorumfence_missing_mounts', 'truthy')
          | map(attribute='inventory_hostname') }}
        quorumfence_mount_advice:
          - libvirt does not run the start guard on {{ quorumfence_unguarded | join(', ') }}. Its container needs three mounts.
          - With Kolla, add this line to globals.yml, run 'kolla-ansible reconfigure --tags nova', and run this playbook again.
          - "nova_libvirt_extra_volumes: ['{{ hostvars[quorumfence_unguarded[0]].quorumfence_missing_mounts | join(\"', '\") }}']"
      ansible.builtin.debug:
        msg: >-
          {{ quorumfence_doctor.stdout_lines + quorumfence_doctor.stderr_lines
          + (quorumfence_mount_advice if quorumfence_unguarded | length > 0 else []) }}
      failed_when: quorumfence_doctor.rc != 0 and quorumfence_must_be_well

    - name: Check what a silent voter does not explain
      when: quorumfence_silent_voters | length > 0 and not ansible_check_mode
      vars:
        quorumfence_their_hosts: >-
          {{ groups['quorumfence_controllers'] | quorumfence.ha.hosts_of_silent_controllers(hostvars, quorumfence_members) }}
      block:
        - name: Read the doctor's report
          ansible.builtin.command:
            argv: [quorumfence, doctor, --output, json]
          changed_when: false
          register: quorumfence_report
          until: quorumfence_report.stdout | quorumfence.ha.stops_beside_voters(quorumfence_their_hosts) | length == 0
          retries: 5
          delay: 5
          ignore_errors: true

        - name: Fail for other findings
          ansible.builtin.fail:
            msg: "Beside the silent controller, the doctor objects: {{ quorumfence_other_stops | join('; ') }}"
          vars:
            quorumfence_other_stops: "{{ quorumfence_report.stdout | quorumfence.ha.stops_beside_voters(quorumfence_their_hosts) }}"
          when: quorumfence_other_stops | length > 0

# After the doctor, who finds another Masakari only while the catalog still names it.
- name: Register the Masakari API in Keystone
  ansible.builtin.include_tasks: openstack.yml
  vars:
    quorumfence_openstack_argv: [register, --url, "{{ quorumfence_masakari_url }}", --internal-url, "{{ quorumfence_masakari_internal_url }}"]
    quorumfence_is_dry_run: "{{ ansible_check_mode }}"
  when: quorumfence_openstack_clouds != '' and quorumfence_masakari_url != ''

- name: Arm a new cluster  # noqa: run-once[task]
  vars:
    quorumfence_arms: "{{ quorumfence_arm | bool and quorumfence_status.neverArmed and quorumfence_silent_voters | length == 0 }}"
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    - name: Arm the cluster
      ansible.builtin.command:
        argv: [quorumfence, arm, --reason, deployed by Ansible]
        removes: "{{ quorumfence_program_file }}"
      when: quorumfence_arms

    - name: Say that the cluster is disarmed
      ansible.builtin.debug:
        msg: The cluster is disarmed ({{ quorumfence_status.armedReason }}), and fences nothing until 'quorumfence arm'.
      when: not quorumfence_status.armed and not quorumfence_arms

- name: Check that the Masakari API answers at its URL  # noqa: run-once[task]
  when: quorumfence_masakari_url != '' and not ansible_check_mode
  delegate_to: "{{ quorumfence_admin }}"
  run_once: true
  block:
    # It sends no secret, and any answer will do.
    - name: Ask for the API's versions
      ansible.builtin.uri:
        url: "{{ quorumfence_masakari_internal_url | ansible.builtin.urlsplit('scheme') }}://\
          {{ quorumfence_masakari_internal_url | ansible.builtin.urlsplit('netloc') }}/"
        validate_certs: false
        use_proxy: false
      failed_when: false
      register: quorumfence_masakari_answer

    - name: Warn that it does not answer
      ansible.builtin.debug:
        msg: >-
          WARNING: the Masakari API does not answer at {{ quorumfence_masakari_internal_url }}, so Horizon's panel and
          'openstack segment list' fail. Servers are recovered all the same. With Kolla, give HAProxy a frontend for it.
      when: quorumfence_masakari_answer.status | default(-1) not in range(200, 500)
