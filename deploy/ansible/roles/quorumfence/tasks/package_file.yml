---
- name: Make a directory for the package
  ansible.builtin.tempfile:
    state: directory
  changed_when: false
  register: quorumfence_download

- name: Install the package file
  vars:
    quorumfence_copy: "{{ quorumfence_download.path }}/{{ quorumfence_package_file | basename }}"
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ quorumfence_package_file | quorumfence.ha.local_path }}"
        dest: "{{ quorumfence_copy }}"
        mode: "0644"
      changed_when: false

    - name: Install the Debian package
      ansible.builtin.apt:
        deb: "{{ quorumfence_copy }}"
      when: quorumfence_copy.endswith('.deb')

    - name: Install the RPM
      ansible.builtin.dnf:
        name: "{{ quorumfence_copy }}"
        disable_gpg_check: true
      when: not quorumfence_copy.endswith('.deb')
  always:
    - name: Delete the copy
      ansible.builtin.file:
        path: "{{ quorumfence_download.path }}"
        state: absent
      changed_when: false
