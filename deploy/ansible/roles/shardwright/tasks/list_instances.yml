- name: List the instances
  ansible.builtin.command: shardctl --output json instance list
  environment: "{{ _shardwright_shardctl_environment }}"
  register: _shardwright_listed
  changed_when: false
  check_mode: false
  when: not ansible_check_mode or _shardwright_state.host.proxy.ready
