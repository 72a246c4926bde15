---
- name: Install the package
  ansible.builtin.include_tasks: package.yml

- name: Look for the agent's configuration
  ansible.builtin.stat:
    path: "{{ quorumfence_agent_file }}"
    get_checksum: false
  register: quorumfence_has_agent

- name: Plan an agent that has not joined
  when: ansible_check_mode and not quorumfence_has_agent.stat.exists
  block:
    - name: Show what would happen
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }} would join as the host {{ quorumfence_name }}."
      changed_when: true

    - name: Skip the steps that need an agent
      ansible.builtin.meta: end_role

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

- name: Prepare a host whose libvirt runs in a container
  ansible.builtin.include_tasks: container.yml
  when: quorumfence_libvirt_in_container | bool

- name: Prepare the watchdog and the BMC timer
  ansible.builtin.include_tasks: feeder.yml

- name: Start the agent
  ansible.builtin.include_tasks: configure.yml
  vars:
    quorumfence_node: agent
    quorumfence_keys: "{{ quorumfence_agent_config }}"

- name: See whether the agent needs a restart
  ansible.builtin.include_tasks: find_stale_agent.yml

# The next play restarts the others, a few at a time.
- name: Wait for an agent that needs none
  ansible.builtin.include_tasks: wait_for_agent.yml
  when: not quorumfence_agent_is_stale
