- name: Report a new instance
  ansible.builtin.debug:
    msg: >-
      Would add {{ _shardwright_host }} to shard {{ _shardwright_shard }}.
      {{ 'No proxy was asked whether the cluster has it already.' if _shardwright_listed is skipped else '' }}
  changed_when: true
  when: ansible_check_mode

- name: Add the server {{ _shardwright_host }}
  ansible.builtin.command: >-
    shardctl {{ 'shard add --no-wait' if _shardwright_is_new_shard else 'instance add --yes' }}
    {{ _shardwright_shard | quote }} {{ _shardwright_host }} --port {{ _shardwright_port }}
    {{ '' if _shardwright_is_new_shard else '--zone ' ~ _shardwright_zone | quote }}
  environment: "{{ _shardwright_shardctl_environment }}"
  changed_when: true

- name: Wait until the new shard has the reference tables
  ansible.builtin.command: shardctl shard show {{ _shardwright_shard | quote }}
  environment: "{{ _shardwright_shardctl_environment }}"
  register: _shardwright_joined
  until: _shardwright_joined.rc == 0
  retries: 720
  delay: 5
  changed_when: false
  when: _shardwright_is_new_shard and not ansible_check_mode
