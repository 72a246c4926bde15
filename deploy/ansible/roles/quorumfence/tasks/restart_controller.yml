---
- name: See whether the controller needs a restart
  ansible.builtin.script: needs-restart.sh controller /etc/quorumfence/controller.d/50-ansible.toml
  changed_when: false
  register: quorumfence_restart

- name: Restart the controller while all others vote
  when: "'yes' in quorumfence_restart.stdout"
  block:
    - name: Check the quorum before
      ansible.builtin.include_tasks: wait_for_voters.yml

    - name: Restart the controller
      ansible.builtin.systemd_service:
        name: quorumfence-controller.service
        state: restarted
        daemon_reload: true

    - name: Check the quorum afterwards
      ansible.builtin.include_tasks: wait_for_voters.yml
