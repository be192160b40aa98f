- name: Schedule the backups
  shardwright_backup_schedule:
    location: "{{ shardwright_backup.to }}"
    key_file: "{{ '/etc/shardwright/backup.key' if 'key_file' in shardwright_backup else omit }}"
    options: >-
      {{ shardwright_backup | dict2items
         | selectattr('key', 'in', _shardwright_schedule_options) | items2dict }}
  environment: "{{ _shardwright_shardctl_environment }}"
  when: shardwright_backup | length > 0
