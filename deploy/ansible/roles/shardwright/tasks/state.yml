- name: Read the state of the host
  shardwright_state:
    metadata_port: "{{ shardwright_metadata_port }}"
    admin_port: "{{ shardwright_admin_port }}"
    mariadb_marker: "{{ sw_mariadb_marker }}"
  register: sw_state
