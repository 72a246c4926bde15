---
- name: Wait for the agent, and end a maintenance that this or an interrupted run began
  when: not ansible_check_mode
  delegate_to: "{{ quorumfence_admin }}"
  block:
    - name: Wait until the controllers hear the agent
      ansible.builtin.command:
        argv: [quorumfence, host, show, "{{ quorumfence_name }}", --output, json]
      changed_when: false
      register: quorumfence_host_read
      until:
        - quorumfence_host_read.rc == 0
        - quorumfence_host.attending and quorumfence_host.memoryMib is not none
        - >-
          quorumfence_host.maintenance != quorumfence_maintenance_reason
          or (quorumfence_host.state == 'up' and quorumfence_host.votes | rejectattr('verdict', 'eq', 'alive') | length == 0)
      retries: 60
      delay: 2

    - name: End maintenance
      ansible.builtin.command:
        argv: [quorumfence, host, maintenance, "off", "{{ quorumfence_name }}", --reason, "{{ quorumfence_maintenance_reason }}"]
      when: quorumfence_host.maintenance == quorumfence_maintenance_reason
      changed_when: true
