- name: Prepare the backup directory
  when: shardwright_backup.to is abs
  block:
    # On one host only, so that the others find it only if the storage is shared.
    - name: Create the backup directory
      ansible.builtin.command:
        cmd: install -d -o shardwright -g shardwright -m 750 {{ shardwright_backup.to | quote }}
        creates: "{{ shardwright_backup.to }}"
      when: inventory_hostname == _shardwright_proxies[0]

    - name: Check that the backup directory is shared, and that the user shardwright can write to it
      ansible.builtin.command: runuser --user shardwright -- test -w {{ shardwright_backup.to | quote }}
      changed_when: false

- name: Create the directory for the proxy's unit settings
  ansible.builtin.file:
    path: /etc/systemd/system/shardwright-proxy.service.d
    state: directory
    mode: "0755"

- name: Give the proxy access to the backup storage
  ansible.builtin.template:
    src: backup.conf.j2
    dest: /etc/systemd/system/shardwright-proxy.service.d/shardwright-backup.conf
    mode: "0644"
  register: _shardwright_unit_file
