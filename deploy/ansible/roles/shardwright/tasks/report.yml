- name: Inspect the cluster
  ansible.builtin.command: shardctl --output json inspect
  environment: "{{ _shardwright_shardctl_environment }}"
  register: _shardwright_inspection
  changed_when: false
  failed_when: _shardwright_inspection.rc not in [0, 10, 20]

- name: Report the findings
  ansible.builtin.debug:
    msg:
      findings: >-
        {{ (_shardwright_inspection.stdout | from_json).findings
           | rejectattr('severity', '==', 'ok') | list }}
      dashboard: https://{{ _shardwright_address }}:{{ shardwright_admin_port }}/
      connect: >-
        {{ shardwright_server }} --host {{ _shardwright_address }} --port {{ shardwright_proxy_port }}
        --user dba --password --ssl-ca {{ _shardwright_secrets }}/ca.pem
        {{ '--ssl-mode VERIFY_IDENTITY' if shardwright_server == 'mysql' else '--ssl-verify-server-cert' }}
      secrets: "{{ _shardwright_secrets }} has dba.password and admin.token. Back it up, and keep it private."
  failed_when: _shardwright_inspection.rc == 20
