- name: Derive the addresses
  ansible.builtin.set_fact:
    sw_address: "{{ shardwright_address | default(ansible_host) | default(inventory_hostname) }}"
    sw_shard_port: "{{ shardwright_shard_port | int }}"
    sw_is_managed: "{{ sw_has_package or sw_has_mariadb }}"

- name: Check the inventory
  run_once: true
  ansible.builtin.fail:
    msg: "{{ sw_errors }}"
  when: sw_errors | length > 0
  vars:
    sw_errors: "{{ (lookup('template', 'inventory_errors.j2') or '').splitlines() | select | list }}"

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
        mkdir -p {{ sw_secrets | quote }}
        cd {{ sw_secrets | quote }}
        if ! cmp -s {{ sw_package | quote }} .package/package.deb; then
          rm -rf .package
          dpkg-deb --extract {{ sw_package | quote }} .package
          cp {{ sw_package | quote }} .package/package.deb
        fi
        sha256sum .package/usr/bin/shardwright | cut -d' ' -f1
        .package/usr/bin/shardwright compatibility
      register: sw_unpacked
      changed_when: false

    - name: Read the package's version and the CA
      ansible.builtin.set_fact:
        sw_checksum: "{{ sw_unpacked.stdout_lines[0] }}"
        sw_build: "{{ sw_unpacked.stdout_lines[1:] | join | from_json }}"
        sw_ca: >-
          {{ lookup('file', sw_secrets ~ '/ca.pem', rstrip=false) | hash('sha256')
             if (sw_secrets ~ '/ca.pem') is file else '' }}

- name: Read the state of the hosts
  ansible.builtin.import_tasks: state.yml
  when: sw_is_managed

- name: Check the hosts
  ansible.builtin.fail:
    msg: "{{ sw_errors }}"
  when: sw_is_managed and sw_errors | length > 0
  vars:
    sw_errors: "{{ (lookup('template', 'host_errors.j2') or '').splitlines() | select | list }}"

- name: Note the proxies that are not ready
  ansible.builtin.group_by: {key: sw_unready_proxies}
  when: inventory_hostname in sw_proxies and not sw_state.host.proxy.ready
  changed_when: false
