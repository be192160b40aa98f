- name: Refuse to mix versions
  ansible.builtin.fail:
    msg: >-
      This host has another build ({{ sw_state.host.build.build | default('unknown') }}) than
      shardwright_package ({{ sw_build.build }}). Run upgrade.yml first, or name the installed package.
  when: sw_has_package and sw_state.host.package and sw_state.host.package != sw_checksum

- name: Create the secrets
  run_once: true
  delegate_to: localhost
  become: false
  vars: {ansible_become: false}
  block:
    - name: Create the CA, the certificates and the tokens
      ansible.builtin.command:
        cmd: >-
          {{ sw_local_bin | quote }}/shardctl --output json pki init --dir {{ sw_secrets | quote }}
          {{ '--renew' if shardwright_renew_certificates | bool else '' }}
          {% for host in ansible_play_hosts_all if hostvars[host].sw_is_managed %}
          --name host-{{ host }}={{ hostvars[host].sw_address }}{{
            ',' ~ shardwright_load_balancer if shardwright_load_balancer and host in sw_proxies else '' }}
          {% endfor %}
      register: sw_pki
      changed_when: sw_pki.rc == 0 and (sw_pki.stdout | from_json).changed

    - name: Create the passwords
      ansible.builtin.shell:
        chdir: "{{ sw_secrets }}"
        creates: dba.hashes
        cmd: |
          set -eu
          umask 077
          for file in manager.password dba.password; do
            [ -s $file ] || od -An -N16 -tx1 /dev/urandom | tr -d ' \n' >$file
          done
          .package/usr/bin/shardwright hash-password <dba.password >dba.hashes.new
          mv dba.hashes.new dba.hashes

- name: Install the package
  ansible.builtin.import_tasks: package.yml
  when: sw_has_package

- name: Copy the certificates and tokens
  ansible.builtin.copy:
    src: "{{ item.src if item.src is abs else sw_secrets ~ '/' ~ item.src }}"
    dest: /etc/shardwright/{{ item.dest | default(item.src) }}
    owner: root
    group: shardwright
    mode: "0640"
  diff: false
  loop:
    - {src: ca.pem}
    - {src: "host-{{ inventory_hostname }}.key", dest: host.key}
    - {src: "host-{{ inventory_hostname }}.pem", dest: host.pem}
    - {src: cluster.token}
    - {src: admin.token, if: "{{ inventory_hostname in sw_proxies }}"}
    - {src: manager.password, if: "{{ inventory_hostname in sw_proxies }}"}
    - src: "{{ shardwright_shard_ca | expanduser | realpath }}"
      dest: shard-ca.pem
      if: "{{ inventory_hostname in sw_proxies and shardwright_shard_ca != '' }}"
  loop_control: {label: "{{ item.dest | default(item.src) }}"}
  when: sw_has_package and item.get('if', true)

- name: Install MariaDB
  ansible.builtin.import_tasks: mariadb.yml
  when: sw_has_mariadb

- name: Install the metadata nodes
  when: inventory_hostname in sw_nodes
  block:
    - name: Configure the metadata node
      ansible.builtin.template:
        src: meta.env.j2
        dest: /etc/shardwright/meta.env
        mode: "0644"

    - name: Start the metadata node
      ansible.builtin.systemd: {name: shardwright-meta, state: started, enabled: true}

    - name: Initialize the metadata service, or add the new nodes
      ansible.builtin.command:
        cmd: >-
          shardctl --output json cluster init --wait {{ shardwright_ready_timeout_s }}s
          --cluster-token-file /etc/shardwright/cluster.token --cluster-ca /etc/shardwright/ca.pem
          {% for node in sw_nodes | map('extract', hostvars) %}
          --node {{ node.shardwright_node_id }}={{ node.sw_address }}:{{ shardwright_metadata_port }}
          {% endfor %}
      when: inventory_hostname == sw_nodes[0]
      register: sw_init
      changed_when: sw_init.rc == 0 and (sw_init.stdout | from_json).changed
