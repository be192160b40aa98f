- name: Inspect the cluster
  ansible.builtin.command: shardctl --output json inspect
  environment: "{{ sw_shardctl_environment }}"
  register: sw_inspection
  changed_when: false
  failed_when: sw_inspection.rc not in [0, 10, 20]

- name: Report the findings
  ansible.builtin.debug:
    msg:
      findings: "{{ (sw_inspection.stdout | from_json).findings | rejectattr('severity', '==', 'ok') | list }}"
      dashboard: https://{{ sw_address }}:{{ shardwright_admin_port }}/
      connect: >-
        mariadb --host {{ sw_address }} --port {{ shardwright_proxy_port }} --user dba --password
        --ssl-ca {{ sw_secrets }}/ca.pem --ssl-verify-server-cert
      secrets: "{{ sw_secrets }} has dba.password and admin.token. Back it up, and keep it private."
  failed_when: sw_inspection.rc == 20
