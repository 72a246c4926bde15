---
- name: Upgrade the agent, once the controllers run the new release
  when: quorumfence_postponed | length == 0
  block:
    - name: Upgrade the package
      ansible.builtin.include_tasks: package.yml
      vars:
        quorumfence_upgrades: true

    - name: See whether the agent needs a restart
      ansible.builtin.include_tasks: find_stale_agent.yml

    - name: Restart the agent, or end the maintenance of an interrupted run
      ansible.builtin.include_tasks: "{{ 'restart_agent.yml' if quorumfence_agent_is_stale else 'wait_for_agent.yml' }}"
