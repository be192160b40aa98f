# Restarts _shardwright_service (meta or proxy) if it does not run the installed binary and configuration.
- name: Read the state of the host
  ansible.builtin.import_tasks: state.yml

# With --check, the files that would outdate the process have not changed.
- name: Report a restart
  ansible.builtin.debug:
    msg: Would start or restart shardwright-{{ _shardwright_service }}.
  changed_when: true
  when:
    - ansible_check_mode
    - _shardwright_state.host[_shardwright_service].outdated
      or _shardwright_state.host.package != _shardwright_checksum
      or _shardwright_proxy_file.changed | default(false)
      or _shardwright_unit_file.changed | default(false)
      or _shardwright_state.host[_shardwright_service].files | map('basename')
         | intersect(_shardwright_new_files) | length > 0
  vars:
    _shardwright_new_files: >-
      {{ _shardwright_copied.results | default([]) | select('changed') | map(attribute='item.dest') | list }}

- name: Restart the service
  when: not ansible_check_mode
  vars:
    _shardwright_process: "{{ _shardwright_state.host[_shardwright_service] }}"
    _shardwright_port: >-
      {{ shardwright_admin_port if _shardwright_service == 'proxy' else shardwright_metadata_port }}
    _shardwright_others: >-
      {{ (_shardwright_proxies if _shardwright_service == 'proxy' else _shardwright_nodes)
         | difference([inventory_hostname]) }}
  block:
    - name: Check that the others can take over
      shardwright_ready:
        urls: >-
          {{ _shardwright_others | map('extract', hostvars, '_shardwright_address')
             | map('regex_replace', '^(.+)$', 'https://\1:' ~ _shardwright_port ~ '/readyz') | list }}
        timeout: "{{ shardwright_ready_timeout_s }}"
        advice: "{{ inventory_hostname }} was not restarted. Repair that process, and run the playbook again."
      when: _shardwright_process.outdated and _shardwright_process.ready

    - name: Check that the cluster has no critical finding
      ansible.builtin.command: shardctl inspect
      environment: "{{ _shardwright_shardctl_environment }}"
      delegate_to: "{{ _shardwright_proxies[0] }}"
      register: _shardwright_inspection
      changed_when: false
      failed_when: _shardwright_inspection.rc not in [0, 10]
      when:
        - _shardwright_process.outdated and _shardwright_process.ready
        - _shardwright_is_upgrade | default(false)

    # On SIGTERM, a proxy leaves the load balancer and waits for its open transactions.
    - name: Restart shardwright-{{ _shardwright_service }}
      ansible.builtin.systemd:
        name: shardwright-{{ _shardwright_service }}
        state: restarted
        enabled: true
        daemon_reload: true
      when: _shardwright_process.outdated

    - name: Wait until it is ready
      shardwright_ready:
        urls: ["https://{{ _shardwright_address }}:{{ _shardwright_port }}/readyz"]
        timeout: "{{ shardwright_ready_timeout_s }}"
        unit: shardwright-{{ _shardwright_service }}
        advice: The remaining hosts were not restarted. Remove the cause, and run the playbook again.
      when: _shardwright_process.outdated or not _shardwright_process.ready
