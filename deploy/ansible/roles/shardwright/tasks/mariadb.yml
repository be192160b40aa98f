- name: Install MariaDB
  ansible.builtin.apt: {name: mariadb-server, update_cache: true}
  when: not sw_state.host.has_mariadb

- name: Copy MariaDB's certificate
  ansible.builtin.copy:
    src: "{{ sw_secrets }}/{{ item }}"
    dest: /etc/mysql/shardwright/
    owner: root
    group: mysql
    mode: "0640"
    directory_mode: "0750"
  diff: false
  loop: [ca.pem, "host-{{ inventory_hostname }}.key", "host-{{ inventory_hostname }}.pem"]
  register: sw_certificate

- name: Configure MariaDB
  ansible.builtin.template:
    src: mariadb.cnf.j2
    dest: /etc/mysql/mariadb.conf.d/90-shardwright.cnf
    mode: "0644"
  register: sw_options

# Without the binary log, so that a replica has no transactions of its own.
- name: Restart the new server and create the management account
  ansible.builtin.shell:
    cmd: systemctl enable mariadb && systemctl restart mariadb && mariadb && touch {{ sw_mariadb_marker }}
    stdin: |
      SET sql_log_bin = 0, sql_mode = 'NO_BACKSLASH_ESCAPES';
      CREATE OR REPLACE USER shardwright_manager@'%'
        IDENTIFIED BY '{{ lookup('file', sw_secrets ~ '/manager.password') | replace("'", "''") }}' REQUIRE SSL;
      GRANT ALL PRIVILEGES ON *.* TO shardwright_manager@'%' WITH GRANT OPTION;
  when: not sw_state.host.is_prepared
  changed_when: true

- name: Load the new certificate
  ansible.builtin.command: mariadb --execute 'FLUSH LOCAL SSL'
  when: sw_state.host.is_prepared and sw_certificate is changed
  changed_when: true

- name: Leave the restart of a server in use to the operator
  ansible.builtin.debug:
    msg: The new options apply when you restart MariaDB. If this is a primary, switch over first.
  when: sw_state.host.is_prepared and sw_options is changed
