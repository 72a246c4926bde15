---
- name: Keep systemd away from the watchdog
  when: quorumfence_own_segment.watchdog_fencing | default('off') not in ['off', false]
  block:
    - name: Make the directory for systemd's settings
      ansible.builtin.file:
        path: "{{ quorumfence_systemd_drop_in | dirname }}"
        state: directory
        mode: "0755"

    - name: Switch systemd's use of the watchdog off
      ansible.builtin.copy:
        content: |
          # Written by Ansible. Only Quorumfence's feeder may use the watchdog.
          [Manager]
          RuntimeWatchdogSec=off
          RebootWatchdogSec=off
          KExecWatchdogSec=off
        dest: "{{ quorumfence_systemd_drop_in }}"
        mode: "0644"
      register: quorumfence_manager

    - name: Let systemd read that  # noqa: no-handler
      ansible.builtin.systemd_service:
        daemon_reexec: true
      when: quorumfence_manager.changed

    - name: Forbid suspending, which stops a watchdog
      ansible.builtin.systemd_service:
        name: sleep.target
        masked: true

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
