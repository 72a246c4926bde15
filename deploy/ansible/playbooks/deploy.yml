---
# Does nothing, and connects to no machine, unless enable_instance_ha is true.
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
