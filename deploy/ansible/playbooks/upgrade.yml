---
# Upgrades one controller at a time, then the agents, each while its host is in maintenance.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml
  when: enable_instance_ha | default(false) | bool

- name: Prepare the upgrade of Quorumfence
  hosts: quorumfence_controllers:quorumfence_hypervisors
  gather_facts: false
  become: true
  tasks:
    - name: Include upgrade_begin.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: upgrade_begin.yml
      when: enable_instance_ha | default(false) | bool

- name: Upgrade the controllers
  hosts: quorumfence_controllers
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Include upgrade_controller.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: upgrade_controller.yml
      when: enable_instance_ha | default(false) | bool

- name: Upgrade the agents
  hosts: quorumfence_hypervisors
  gather_facts: false
  become: true
  serial: "{{ quorumfence_upgrade_batch | default(1) }}"
  any_errors_fatal: true
  tasks:
    - name: Include upgrade_agent.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: upgrade_agent.yml
      when: enable_instance_ha | default(false) | bool

- name: Finish the upgrade of Quorumfence
  hosts: quorumfence_controllers:quorumfence_hypervisors
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Include upgrade_end.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: upgrade_end.yml
      when: enable_instance_ha | default(false) | bool
