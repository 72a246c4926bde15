---
# A host without a watchdog does not stop the play. The doctor names it later.
- name: Load the watchdog's driver, and keep systemd away from the device
  ansible.builtin.command:
    argv: [quorumfence, agent, watchdog, setup, --output, json]
  register: quorumfence_watchdog
  changed_when: quorumfence_watchdog.stdout != '' and (quorumfence_watchdog.stdout | from_json)['items'][0].changes | length > 0
  failed_when: quorumfence_watchdog.stdout == ''
  when: quorumfence_own_segment.watchdog_fencing | default('off') not in ['off', false] and not ansible_check_mode

- name: Provide the IPMI device
  when: quorumfence_own_segment.bmc_heartbeat | default(false) | bool
  block:
    - name: Load its driver at boot
      ansible.builtin.copy:
        content: |
          ipmi_devintf
        dest: "{{ quorumfence_modules_file }}"
        mode: "0644"

    - name: Load it now
      ansible.builtin.command:
        argv: [modprobe, ipmi_devintf]
        creates: /sys/module/ipmi_devintf
