---
- name: Install the package
  ansible.builtin.include_tasks: package.yml

- name: Create the cluster
  ansible.builtin.command:
    argv: >-
      {{ ['quorumfence', 'cluster', 'init', '--name', quorumfence_cluster_name, '--advertise', quorumfence_advertise] + quorumfence_listen }}
    creates: "{{ quorumfence_controller_file }}"
  when: quorumfence_is_new and inventory_hostname == quorumfence_admin

- name: Look for this controller's files
  ansible.builtin.stat:
    path: "{{ item }}"
    get_checksum: false
  loop: ["{{ quorumfence_controller_file }}", "{{ quorumfence_context_file }}"]
  register: quorumfence_files

- name: Plan a controller that has not joined
  when: ansible_check_mode and quorumfence_files.results | map(attribute='stat.exists') is not all
  block:
    - name: Show what would happen
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }} would become a voting controller at {{ quorumfence_advertise }}."
      changed_when: true

    - name: Skip the steps that need a controller
      ansible.builtin.meta: end_role

- name: Give the controllers access to OpenStack
  ansible.builtin.include_tasks: credential.yml
  when: quorumfence_openstack_clouds != ''

- name: Give the controllers access to Ceph's blocklist
  ansible.builtin.include_tasks: ceph.yml
  when: quorumfence_ceph_keyring != ''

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
