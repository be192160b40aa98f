- name: List the instances
  ansible.builtin.command: shardctl --output json instance list
  environment: "{{ sw_shardctl_environment }}"
  register: sw_instances
  changed_when: false

- name: Add the servers that the catalog lacks
  ansible.builtin.include_tasks: server.yml
  loop: "{{ sw_servers }}"
  # A server that the catalog has in another shard is refused by shardctl, with the reason.
  when: sw_host ~ ':' ~ sw_port not in sw_known
  vars:
    sw_host: "{{ hostvars[item].sw_address }}"
    sw_port: "{{ hostvars[item].sw_shard_port }}"
    sw_shard: "{{ hostvars[item].shardwright_shard }}"
    sw_known: >-
      {{ sw_instances.stdout | from_json | selectattr('shard', '==', sw_shard | string)
         | map(attribute='address') | list }}
    sw_names: "{{ sw_servers | map('extract', hostvars, 'shardwright_shard') | list }}"
    sw_is_new_shard: "{{ not sw_known and item == sw_servers[sw_names.index(sw_shard)] }}"
