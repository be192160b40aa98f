- name: List the instances
  ansible.builtin.import_tasks: list_instances.yml

- name: Add the servers that the catalog lacks
  ansible.builtin.include_tasks: add_instance.yml
  loop: "{{ _shardwright_servers }}"
  # A server that the catalog has in another shard is refused by shardctl, with the reason.
  when: _shardwright_host ~ ':' ~ _shardwright_port not in _shardwright_known
  vars:
    _shardwright_host: "{{ hostvars[item]._shardwright_address }}"
    _shardwright_port: "{{ hostvars[item]._shardwright_shard_port }}"
    _shardwright_shard: "{{ hostvars[item].shardwright_shard }}"
    _shardwright_zone: "{{ hostvars[item].shardwright_zone | default('') }}"
    _shardwright_known: >-
      {{ _shardwright_instances | selectattr('shard', '==', _shardwright_shard | string)
         | map(attribute='address') | list }}
    _shardwright_names: "{{ _shardwright_servers | map('extract', hostvars, 'shardwright_shard') | list }}"
    _shardwright_is_new_shard: >-
      {{ not _shardwright_known
         and item == _shardwright_servers[_shardwright_names.index(_shardwright_shard)] }}
