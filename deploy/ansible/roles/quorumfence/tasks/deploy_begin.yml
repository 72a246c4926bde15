---
# Checks all that can be checked before anything changes.
- name: Check the files
  ansible.builtin.include_tasks: check_files.yml
  vars:
    quorumfence_file_variables: [quorumfence_openstack_clouds, quorumfence_ceph_keyring, quorumfence_ceph_config]

- name: Check that merging and pruning are not both asked for  # noqa: run-once[task]
  ansible.builtin.assert:
    that: not (quorumfence_merge | bool and quorumfence_prune | bool)
    fail_msg: quorumfence_merge keeps what the inventory lacks, and quorumfence_prune removes it. Set only one of them.
    quiet: true
  run_once: true

- name: Find the cluster
  ansible.builtin.include_tasks: find_cluster.yml

- name: Check the version of an existing cluster
  ansible.builtin.include_tasks: require_version.yml
  when: not quorumfence_is_new

- name: Choose the first controller of a new cluster  # noqa: run-once[task]
  when: quorumfence_is_new
  run_once: true
  block:
    - name: Choose the first controller
      ansible.builtin.set_fact:
        quorumfence_admin: "{{ groups['quorumfence_controllers'] | select('in', ansible_play_hosts) | first | default('') }}"

    - name: Check that there is one
      ansible.builtin.assert:
        that: quorumfence_admin != ''
        fail_msg: There is no cluster yet. Run quorumfence.ha.deploy, without --limit.
        quiet: true

- name: Turn the probes that are names into addresses  # noqa: run-once[task]
  vars:
    quorumfence_names: "{{ groups['quorumfence_hypervisors'] | quorumfence.ha.probe_names(hostvars) }}"
  run_once: true
  block:
    - name: Resolve them on the controllers  # noqa: risky-shell-pipe
      ansible.builtin.shell:
        cmd: while read -r name; do getent ahosts "$name" | awk -v name="$name" '{ print name, $1 }'; done
        stdin: "{{ quorumfence_names | join('\n') }}"
      delegate_to: "{{ item }}"
      loop: "{{ quorumfence_reachable_controllers if quorumfence_names | length > 0 else [] }}"
      check_mode: false
      changed_when: false
      register: quorumfence_resolved

    - name: Choose an address for each
      ansible.builtin.set_fact:
        quorumfence_probe_addresses: >-
          {{ quorumfence_names | quorumfence.ha.probe_addresses(quorumfence_resolved.results | map(attribute='stdout_lines') | flatten) }}

- name: Check the inventory's fencing variables  # noqa: run-once[task]
  ansible.builtin.assert:
    that: (quorumfence_generated | length) == 2
    quiet: true
  run_once: true
