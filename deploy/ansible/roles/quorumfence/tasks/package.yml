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
      when: quorumfence_package_file == ''

    - name: Install it from a file
      ansible.builtin.include_tasks: package_file.yml
      when: quorumfence_package_file != ''
