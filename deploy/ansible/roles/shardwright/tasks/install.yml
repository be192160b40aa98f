- name: Refuse to mix versions
  ansible.builtin.fail:
    msg: >-
      This host has another build ({{ _shardwright_state.host.build.build | default('unknown') }}) than
      shardwright_package ({{ _shardwright_build.build }}).
      Run upgrade.yml first, or name the installed package.
  when:
    - _shardwright_has_package
    - _shardwright_state.host.package is truthy
    - _shardwright_state.host.package != _shardwright_checksum

- name: Create the secrets
  run_once: true
  delegate_to: localhost
  become: false
  vars: {ansible_become: false}
  check_mode: false
  block:
    - name: Copy the secrets, so that --check leaves them unchanged
      ansible.builtin.shell:
        chdir: "{{ _shardwright_secrets }}"
        cmd: |
          set -eu
          rm -rf .check
          mkdir -m 700 .check
          find -L . -maxdepth 1 -type f -exec cp -p -t .check {} +
      when: ansible_check_mode
      changed_when: false

    - name: Create the CA, the certificates and the tokens
      ansible.builtin.command:
        cmd: >-
          {{ _shardwright_local_bin | quote }}/shardctl --output json pki init
          --dir {{ _shardwright_issued | quote }}
          {{ '--renew' if shardwright_renew_certificates | bool else '' }}
          {% for host in ansible_play_hosts_all if hostvars[host]._shardwright_is_managed %}
          --name host-{{ host }}={{ hostvars[host]._shardwright_address }}{{
            ',' ~ shardwright_load_balancer
            if shardwright_load_balancer and host in _shardwright_proxies else '' }}
          {% endfor %}
      register: _shardwright_pki
      changed_when: _shardwright_pki.rc == 0 and (_shardwright_pki.stdout | from_json).changed

    - name: Create the passwords
      ansible.builtin.shell:
        chdir: "{{ _shardwright_issued }}"
        creates: dba.hashes
        executable: bash
        cmd: |
          set -euo pipefail
          umask 077
          for file in manager.password dba.password; do
            [ -s $file ] || od -An -N16 -tx1 /dev/urandom | tr -d ' \n' >$file
          done
          {{ _shardwright_local_bin | quote }}/shardwright hash-password <dba.password >dba.hashes.new
          mv dba.hashes.new dba.hashes

- name: Install the database servers
  ansible.builtin.import_tasks: instance.yml
  when: _shardwright_has_server

- name: Install the package
  ansible.builtin.import_tasks: package.yml
  when: _shardwright_has_package

- name: Copy the certificates and tokens
  ansible.builtin.copy:
    src: "{{ [_shardwright_issued, item.src | default(item.dest)] | path_join }}"
    dest: /etc/shardwright/{{ item.dest }}
    owner: root
    group: shardwright
    mode: "0640"
  diff: false
  loop:
    - {dest: ca.pem}
    - {src: "host-{{ inventory_hostname }}.key", dest: host.key}
    - {src: "host-{{ inventory_hostname }}.pem", dest: host.pem}
    - {dest: cluster.token}
    - {dest: admin.token, if: "{{ inventory_hostname in _shardwright_proxies }}"}
    - {dest: manager.password, if: "{{ inventory_hostname in _shardwright_proxies }}"}
    - src: "{{ shardwright_shard_ca | expanduser | realpath }}"
      dest: shard-ca.pem
      if: "{{ inventory_hostname in _shardwright_proxies and shardwright_shard_ca != '' }}"
    - src: "{{ shardwright_backup.key_file | default('') | expanduser | realpath }}"
      dest: backup.key
      if: "{{ inventory_hostname in _shardwright_proxies and 'key_file' in shardwright_backup }}"
    - src: "{{ shardwright_backup.environment_file | default('') | expanduser | realpath }}"
      dest: backup.env
      if: "{{ inventory_hostname in _shardwright_proxies and 'environment_file' in shardwright_backup }}"
  register: _shardwright_copied
  loop_control: {label: "{{ item.dest }}"}
  when: _shardwright_has_package and item.get('if', true)

- name: Prepare the backup storage
  ansible.builtin.import_tasks: backup_storage.yml
  when: inventory_hostname in _shardwright_proxies and shardwright_backup | length > 0

- name: Install the metadata nodes
  when: inventory_hostname in _shardwright_nodes
  block:
    - name: Configure the metadata node
      ansible.builtin.template:
        src: meta.env.j2
        dest: /etc/shardwright/meta.env
        mode: "0644"

    - name: Start the metadata node
      ansible.builtin.systemd: {name: shardwright-meta, state: started, enabled: true}
      when: not ansible_check_mode or _shardwright_state.host.package is truthy

    - name: Report a new metadata node
      ansible.builtin.debug:
        msg: Would add this node to the metadata service.
      changed_when: true
      when:
        - ansible_check_mode
        - not _shardwright_state.host.node

    - name: Initialize the metadata service, or add the new nodes
      ansible.builtin.command:
        cmd: >-
          shardctl --output json cluster init --wait {{ shardwright_ready_timeout_s }}s
          --cluster-token-file /etc/shardwright/cluster.token --cluster-ca /etc/shardwright/ca.pem
          {% for node in _shardwright_nodes | map('extract', hostvars) %}
          --node
          {{ node.shardwright_node_id }}={{ node._shardwright_address }}:{{ shardwright_metadata_port }}
          {% endfor %}
      when: inventory_hostname == _shardwright_nodes[0] and not ansible_check_mode
      register: _shardwright_init
      changed_when: _shardwright_init.rc == 0 and (_shardwright_init.stdout | from_json).changed
