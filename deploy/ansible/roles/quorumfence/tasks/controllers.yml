---
- name: Find the cluster
  ansible.builtin.include_tasks: find_cluster.yml

- name: Check the version of an existing cluster
  ansible.builtin.include_tasks: require_version.yml
  when: not quorumfence_is_new

- name: Check the inventory's fencing variables before anything changes  # noqa: run-once[task]
  ansible.builtin.assert:
    that: (quorumfence_generated | length) == 2
    quiet: true
  run_once: true

- name: Install the package
  ansible.builtin.include_tasks: package.yml

- name: Create the cluster
  when: quorumfence_is_new
  block:
    - name: Choose the first controller
      ansible.builtin.set_fact:
        quorumfence_admin: "{{ ansible_play_hosts[0] }}"

    - name: Create the cluster
      ansible.builtin.command:
        argv: >-
          {{ ['quorumfence', 'cluster', 'init', '--name', quorumfence_cluster_name, '--advertise', quorumfence_advertise] + quorumfence_listen }}
        creates: "{{ quorumfence_controller_file }}"
      when: inventory_hostname == quorumfence_admin

- name: Give the controllers access to OpenStack
  ansible.builtin.include_tasks: credential.yml
  when: quorumfence_openstack_clouds != ''

- name: Give the controllers access to Ceph's blocklist
  ansible.builtin.include_tasks: ceph.yml
  when: quorumfence_ceph_keyring != ''

- name: Look for this controller's files
  ansible.builtin.stat:
    path: "{{ item }}"
    get_checksum: false
  loop: ["{{ quorumfence_controller_file }}", "{{ quorumfence_context_file }}"]
  register: quorumfence_files

- name: Start the controllers that have joined
  ansible.builtin.include_tasks: configure.yml
  vars:
    quorumfence_node: controller
    quorumfence_keys: "{{ quorumfence_controller_keys }}"
  when: quorumfence_files.results[0].stat.exists

- name: Join the other controllers
  ansible.builtin.include_tasks: join.yml
  vars:
    quorumfence_joins: "{{ not quorumfence_files.results[0].stat.exists }}"
    quorumfence_join_role: controller
    quorumfence_join_argv: "{{ ['quorumfence', 'controller', 'join', '--advertise', quorumfence_advertise] + quorumfence_listen }}"

- name: Start the other controllers
  ansible.builtin.include_tasks: configure.yml
  vars:
    quorumfence_node: controller
    quorumfence_keys: "{{ quorumfence_controller_keys }}"
  when: not quorumfence_files.results[0].stat.exists

- name: Let the controllers vote
  ansible.builtin.include_tasks: promote.yml

# So the playbooks work on, whichever controller is lost.
- name: Give each controller an operator's identity
  ansible.builtin.include_tasks: join.yml
  vars:
    quorumfence_joins: "{{ not quorumfence_files.results[1].stat.exists }}"
    quorumfence_join_role: operator
    quorumfence_join_argv: [quorumfence, operator, join, --name, "admin-{{ quorumfence_member.id }}"]
