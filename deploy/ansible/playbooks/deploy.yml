---
# Does nothing, and connects to no machine, unless enable_instance_ha is true.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml
  when: enable_instance_ha | default(false) | bool

- name: Find the Quorumfence cluster
  hosts: quorumfence_controllers:quorumfence_hypervisors
  gather_facts: false
  become: true
  tasks:
    - name: Include deploy_begin.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: deploy_begin.yml
      when: enable_instance_ha | default(false) | bool

- name: Deploy the Quorumfence controllers
  hosts: quorumfence_controllers
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Include controllers.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: controllers.yml
      when: enable_instance_ha | default(false) | bool

- name: Restart controllers whose configuration changed
  hosts: quorumfence_controllers
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Include restart_controller.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: restart_controller.yml
      when: enable_instance_ha | default(false) | bool

- name: Deploy the Quorumfence agents
  hosts: quorumfence_hypervisors
  gather_facts: false
  become: true
  tasks:
    - name: Include agents.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: agents.yml
      when: enable_instance_ha | default(false) | bool

- name: Restart agents whose configuration changed
  hosts: quorumfence_hypervisors
  gather_facts: false
  become: true
  serial: "{{ quorumfence_upgrade_batch | default(1) }}"
  any_errors_fatal: true
  tasks:
    - name: Include restart_agent.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: restart_agent.yml
      when: quorumfence_agent_is_stale | default(false)

- name: Configure fencing
  hosts: quorumfence_controllers:quorumfence_hypervisors
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Include site.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: site.yml
      when: enable_instance_ha | default(false) | bool
