- name: Read the state of the host
  shardwright_state:
    metadata_port: "{{ shardwright_metadata_port }}"
    admin_port: "{{ shardwright_admin_port }}"
    server_marker: "{{ _shardwright_server_marker }}"
  register: _shardwright_state
