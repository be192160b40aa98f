- name: List the instances
  ansible.builtin.import_tasks: list_instances.yml

- name: Set the zones of the instances
  ansible.builtin.command: >-
    shardctl instance set {{ _shardwright_found[0].name | quote }} --zone {{ _shardwright_zone | quote }}
    {{ '--dry-run' if ansible_check_mode else '--yes' }}
  environment: "{{ _shardwright_shardctl_environment }}"
  loop: "{{ _shardwright_servers }}"
  when:
    - hostvars[item].shardwright_zone is defined
    - _shardwright_found | rejectattr('zone', '==', _shardwright_zone) | list | length > 0
  changed_when: true
  check_mode: false
  vars:
    _shardwright_zone: "{{ hostvars[item].shardwright_zone | string }}"
    _shardwright_endpoint: >-
      {{ hostvars[item]._shardwright_address }}:{{ hostvars[item]._shardwright_shard_port }}
    _shardwright_found: >-
      {{ _shardwright_instances | selectattr('address', '==', _shardwright_endpoint) | list }}
