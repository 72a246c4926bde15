---
# Disarms the cluster, gives guests their autostart back, and removes the package. Needs quorumfence_remove=true.
- name: Check the inventory
  ansible.builtin.import_playbook: check_inventory.yml

- name: Disarm Quorumfence
  hosts: quorumfence_controllers:quorumfence_hypervisors
  gather_facts: false
  become: true
  tasks:
    - name: Include remove_begin.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: remove_begin.yml

- name: Remove Quorumfence
  hosts: quorumfence_controllers:quorumfence_hypervisors
  gather_facts: false
  become: true
  tasks:
    - name: Include remove.yml
      ansible.builtin.include_role:
        name: quorumfence.ha.quorumfence
        tasks_from: remove.yml
