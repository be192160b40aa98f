# Restarts sw_service (meta or proxy) if it does not run the installed binary and configuration.
- name: Read the state of the host
  ansible.builtin.import_tasks: state.yml

- name: Restart the service
  vars:
    sw_process: "{{ sw_state.host[sw_service] }}"
    sw_port: "{{ shardwright_admin_port if sw_service == 'proxy' else shardwright_metadata_port }}"
    sw_others: "{{ (sw_proxies if sw_service == 'proxy' else sw_nodes) | difference([inventory_hostname]) }}"
  block:
    - name: Check that the others can take over
      shardwright_ready:
        urls: >-
          {{ sw_others | map('extract', hostvars, 'sw_address')
             | map('regex_replace', '^(.+)$', 'https://\1:' ~ sw_port ~ '/readyz') | list }}
        timeout: "{{ shardwright_ready_timeout_s }}"
        advice: "{{ inventory_hostname }} was not restarted. Repair that process, and run the playbook again."
      when: sw_process.outdated and sw_process.ready

    - name: Check that the cluster has no critical finding
      ansible.builtin.command: shardctl inspect
      environment: "{{ sw_shardctl_environment }}"
      delegate_to: "{{ sw_proxies[0] }}"
      register: sw_inspection
      changed_when: false
      failed_when: sw_inspection.rc not in [0, 10]
      when: sw_process.outdated and sw_process.ready and sw_is_upgrade | default(false)

    # On SIGTERM, a proxy leaves the load balancer and waits for its open transactions.
    - name: Restart shardwright-{{ sw_service }}
      ansible.builtin.systemd:
        name: shardwright-{{ sw_service }}
        state: restarted
        enabled: true
      when: sw_process.outdated

    - name: Wait until it is ready
      shardwright_ready:
        urls: ["https://{{ sw_address }}:{{ sw_port }}/readyz"]
        timeout: "{{ shardwright_ready_timeout_s }}"
        unit: shardwright-{{ sw_service }}
        advice: The remaining hosts were not restarted. Remove the cause, and run the playbook again.
      when: sw_process.outdated or not sw_process.ready
