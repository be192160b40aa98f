- name: Derive the addresses
  ansible.builtin.set_fact:
    _shardwright_address: "{{ shardwright_address | default(ansible_host) | default(inventory_hostname) }}"
    _shardwright_shard_port: "{{ shardwright_shard_port | int }}"
    _shardwright_is_managed: "{{ _shardwright_has_package or _shardwright_has_server }}"

- name: Check the inventory
  run_once: true
  ansible.builtin.fail:
    msg: "{{ _shardwright_errors }}"
  when: _shardwright_errors | length > 0
  vars:
    _shardwright_errors: >-
      {{ (lookup('template', 'inventory_errors.j2') or '').splitlines() | select | list }}

- name: Prepare the secrets on the control machine
  run_once: true
  delegate_to: localhost
  become: false
  # A variable in the inventory would override the keyword.
  vars: {ansible_become: false}
  block:
    - name: Unpack the package, whose shardctl creates the secrets
      ansible.builtin.shell: |
        set -eu
        umask 077
        mkdir -p {{ _shardwright_secrets | quote }}
        cd {{ _shardwright_secrets | quote }}
        if ! cmp -s {{ _shardwright_package | quote }} .package/package.deb; then
          rm -rf .package
          dpkg-deb --extract {{ _shardwright_package | quote }} .package
          cp {{ _shardwright_package | quote }} .package/package.deb
        fi
        sha256sum .package/usr/bin/shardwright
        .package/usr/bin/shardwright compatibility
      register: _shardwright_unpacked
      changed_when: false
      check_mode: false

    - name: Read the package's version and the CA
      ansible.builtin.set_fact:
        _shardwright_checksum: "{{ _shardwright_unpacked.stdout.split()[0] }}"
        _shardwright_build: "{{ _shardwright_unpacked.stdout_lines[1:] | join | from_json }}"
        _shardwright_ca: >-
          {{ lookup('file', _shardwright_secrets ~ '/ca.pem', rstrip=false) | hash('sha256')
             if (_shardwright_secrets ~ '/ca.pem') is file else '' }}

- name: Check the values in shardwright_backup
  # With --help, shardctl only parses the options before it.
  ansible.builtin.command: >-
    {{ _shardwright_local_bin | quote }}/shardctl backup schedule
    --{{ item | replace('_', '-') }}={{ shardwright_backup[item] | quote }} --help
  loop: "{{ _shardwright_schedule_options | select('in', shardwright_backup) | list }}"
  when: inventory_hostname == _shardwright_proxies[0]
  delegate_to: localhost
  become: false
  vars: {ansible_become: false}
  changed_when: false
  check_mode: false

- name: Read the state of the hosts
  ansible.builtin.import_tasks: state.yml
  when: _shardwright_is_managed

- name: Check the hosts
  ansible.builtin.fail:
    msg: "{{ _shardwright_errors }}"
  when: _shardwright_is_managed and _shardwright_errors | length > 0
  vars:
    _shardwright_errors: "{{ (lookup('template', 'host_errors.j2') or '').splitlines() | select | list }}"

- name: Note the proxies that are not ready
  ansible.builtin.group_by: {key: sw_unready_proxies}
  when: inventory_hostname in _shardwright_proxies and not _shardwright_state.host.proxy.ready
  changed_when: false
