---
- name: Look for the program and the agent
  ansible.builtin.stat:
    path: "{{ item }}"
    get_checksum: false
  loop: [/usr/bin/quorumfence, "{{ quorumfence_agent_file }}"]
  register: quorumfence_files

- name: Release the guests
  when: quorumfence_files.results | map(attribute='stat.exists') is all
  block:
    - name: Stop the agent
      ansible.builtin.systemd_service:
        name: quorumfence-agent.service
        enabled: false
        state: stopped

    - name: Give the guests their autostart back
      ansible.builtin.command:
        argv: [quorumfence, agent, release]
        removes: "{{ quorumfence_program_file }}"
      register: quorumfence_released
      changed_when: "ansible_check_mode or 'at boot again' in quorumfence_released.stdout"

    - name: Show the guests
      ansible.builtin.debug:
        msg: "{{ quorumfence_released.stdout_lines }}"

- name: Give the watchdog back to systemd
  ansible.builtin.command:
    argv: [quorumfence, agent, watchdog, undo]
    removes: /etc/systemd/system/quorumfence-feeder.service.d/watchdog.conf
  when: quorumfence_files.results[0].stat.exists

- name: Remove the package, which stops the controller and takes the start guard away
  ansible.builtin.package:
    name: quorumfence
    state: absent

- name: Delete the drop-ins and, if wanted, the keys and the history
  ansible.builtin.file:
    path: "{{ item }}"
    state: absent
  loop: >-
    {{ [quorumfence_agent_drop_in, quorumfence_systemd_drop_in, quorumfence_modules_file]
    + (['/etc/quorumfence', '/var/lib/quorumfence', '/var/lib/quorumfence-agent', quorumfence_context_file]
    if quorumfence_remove_data | bool else []) }}
