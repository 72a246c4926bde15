---
- name: Find the cluster
  ansible.builtin.include_tasks: require_cluster.yml

- name: Check its version
  ansible.builtin.include_tasks: require_version.yml

- name: Install the package
  ansible.builtin.include_tasks: package.yml

- name: Find the BMC's address by in-band IPMI
  when: quorumfence_bmc_user | default('', true) != '' and quorumfence_bmc_address | default('', true) == ''
  block:
    - name: Install ipmitool
      ansible.builtin.package:
        name: ipmitool

    - name: Ask the BMC
      ansible.builtin.systemd_service:
        name: quorumfence-bmc-address.service
        state: started
      changed_when: false

- name: Look for the agent's configuration
  ansible.builtin.stat:
    path: "{{ quorumfence_agent_file }}"
    get_checksum: false
  register: quorumfence_has_agent

- name: Join the agents
  ansible.builtin.include_tasks: join.yml
  vars:
    quorumfence_joins: "{{ not quorumfence_has_agent.stat.exists }}"
    quorumfence_join_role: agent
    quorumfence_join_argv: [quorumfence, agent, join, --host, "{{ quorumfence_name }}"]

- name: Make the directory for the unit's drop-in
  ansible.builtin.file:
    path: "{{ quorumfence_agent_drop_in | dirname }}"
    state: directory
    mode: "0755"

- name: Choose the agent's user and writable directories
  ansible.builtin.copy:
    content: |
      # Written by Ansible.
      [Service]
      {{ 'User=root' if quorumfence_agent_as_root | bool else '' }}
      {% for directory in quorumfence_agent_config.storage_heartbeat_dirs | default([]) %}
      ReadWritePaths="-{{ directory }}"
      {% endfor %}
    dest: "{{ quorumfence_agent_drop_in }}"
    mode: "0644"
  register: quorumfence_unit

- name: Reload systemd  # noqa: no-handler
  ansible.builtin.systemd_service:
    daemon_reload: true
  when: quorumfence_unit.changed

- name: Prepare the watchdog and the BMC heartbeat
  ansible.builtin.include_tasks: feeder.yml

- name: Start the agent
  ansible.builtin.include_tasks: configure.yml
  vars:
    quorumfence_node: agent
    quorumfence_keys: "{{ quorumfence_agent_config }}"

- name: Restart the agent if its configuration changed
  ansible.builtin.include_tasks: restart_agent.yml
