- name: Add {{ sw_host }} to shard {{ sw_shard }}
  ansible.builtin.command: >-
    shardctl {{ 'shard add --no-wait' if sw_is_new_shard else 'instance add --yes' }}
    {{ sw_shard | quote }} {{ sw_host }} --port {{ sw_port }}
  environment: "{{ sw_shardctl_environment }}"
  changed_when: true

- name: Wait until the new shard has the reference tables
  ansible.builtin.command: shardctl shard show {{ sw_shard | quote }}
  environment: "{{ sw_shardctl_environment }}"
  register: sw_joined
  until: sw_joined.rc == 0
  retries: 720
  delay: 5
  changed_when: false
  when: sw_is_new_shard
