---
# Writes the drop-in of quorumfence_node, which is controller or agent, and starts it.
- name: Configure the {{ quorumfence_node }}
  ansible.builtin.copy:
    content: "# Written by Ansible.\n{{ quorumfence_keys | quorumfence.ha.to_toml }}"
    dest: /etc/quorumfence/{{ quorumfence_node }}.d/50-ansible.toml
    mode: "0644"

- name: Check the configuration of the {{ quorumfence_node }}
  ansible.builtin.command:
    argv: [quorumfence, config, validate, "{{ lookup('ansible.builtin.vars', 'quorumfence_' ~ quorumfence_node ~ '_file') }}"]
  changed_when: false

- name: Start the {{ quorumfence_node }}
  ansible.builtin.systemd_service:
    name: quorumfence-{{ quorumfence_node }}.service
    enabled: true
    state: started
