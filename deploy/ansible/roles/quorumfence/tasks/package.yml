---
# Installs the package where it is missing. With quorumfence_upgrades, also replaces it.
- name: Look for the program
  ansible.builtin.stat:
    path: /usr/bin/quorumfence
    get_checksum: false
  register: quorumfence_program

- name: Install the package
  when: not quorumfence_program.stat.exists or quorumfence_upgrades | default(false)
  block:
    - name: Install it from a repository
      ansible.builtin.package:
        name: quorumfence
        state: "{{ 'latest' if quorumfence_upgrades | default(false) else 'present' }}"
      when: quorumfence_package_file == '' and not ansible_check_mode

    - name: Check the file
      ansible.builtin.include_tasks: check_files.yml
      vars:
        quorumfence_file_variables: [quorumfence_package_file]

    - name: Install it from a file
      ansible.builtin.include_tasks: package_file.yml
      when: quorumfence_package_file != '' and not ansible_check_mode

    - name: Show what would be installed
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }} would get {{ quorumfence_package_file or 'the package of its repositories' }}."
      changed_when: true
      when: ansible_check_mode

    - name: Foresee the restarts after an upgrade
      ansible.builtin.set_fact:
        quorumfence_planned_restarts: [controller, agent]
      when: ansible_check_mode and quorumfence_upgrades | default(false)
