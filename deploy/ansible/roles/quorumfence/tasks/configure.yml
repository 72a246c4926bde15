---
# Writes the drop-in of quorumfence_node, which is controller or agent, and starts it.
- name: Configure the {{ quorumfence_node }}
  ansible.builtin.copy:
    content: "# Written by Ansible.\n{{ quorumfence_keys | quorumfence.ha.to_toml }}"
    dest: /etc/quorumfence/{{ quorumfence_node }}.d/50-ansible.toml
    mode: "0644"
    # Checked in a copy of the configuration, before it is in place: a wrong file would keep the node from starting after a reboot.
    validate: >-
      sh -ec 'copy=$(mktemp -d); trap "rm -rf $copy" EXIT; cp -rL "$1" "/etc/quorumfence/$2.d" "$copy";
      cp "$3" "$copy/$2.d/50-ansible.toml"; quorumfence config validate "$copy/$2.toml"'
      sh {{ lookup('ansible.builtin.vars', 'quorumfence_' ~ quorumfence_node ~ '_file') }} {{ quorumfence_node }} %s
  register: quorumfence_configured

- name: Foresee the restart, since --check leaves the files as they are
  ansible.builtin.set_fact:
    quorumfence_planned_restarts: "{{ quorumfence_planned_restarts | default([]) + [quorumfence_node] }}"
  when: ansible_check_mode and (quorumfence_configured.changed or quorumfence_unit.changed | default(false))

- name: Start the {{ quorumfence_node }}
  ansible.builtin.systemd_service:
    name: quorumfence-{{ quorumfence_node }}.service
    enabled: true
    state: started
