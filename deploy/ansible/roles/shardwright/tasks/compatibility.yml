- name: Refuse a host that is not installed
  ansible.builtin.fail:
    msg: This host is not part of the cluster yet. Run install.yml with the current package first.
  when: not _shardwright_state.host.ca

- name: Refuse to skip a version
  ansible.builtin.fail:
    msg: >-
      {{ _shardwright_build.build }} cannot run beside {{ item.build }}, which is on this host:
      their catalog formats ({{ _shardwright_build.format }} and {{ item.format }}) are too far apart.
      Upgrade to a version in between first.
  loop: >-
    {{ [_shardwright_state.host.build, _shardwright_state.host.meta.build,
        _shardwright_state.host.proxy.build] | select | unique | list }}
  loop_control: {label: "{{ item.build }}"}
  when: item.format < _shardwright_build.oldest_format or _shardwright_build.format < item.oldest_format

- name: Read the catalog's format and the leader
  ansible.builtin.command: shardctl --output json {{ item }}
  loop: [version, cluster status]
  environment: "{{ _shardwright_shardctl_environment }}"
  delegate_to: "{{ _shardwright_proxies[0] }}"
  run_once: true
  register: _shardwright_cluster
  changed_when: false
  check_mode: false
  # With no proxy to ask, the package may be the repair. A build that is too old refuses the catalog itself.
  failed_when: false

- name: Refuse a version that cannot read the catalog
  ansible.builtin.fail:
    msg: >-
      The catalog has format {{ _shardwright_format }},
      but {{ _shardwright_build.build }} reads only up to {{ _shardwright_build.format }}.
      Use a newer package.
  run_once: true
  when: _shardwright_cluster.results[0].rc == 0 and _shardwright_format | int > _shardwright_build.format
  vars:
    _shardwright_format: "{{ (_shardwright_cluster.results[0].stdout | from_json).catalog_format }}"

- name: Order the metadata nodes
  ansible.builtin.group_by:
    key: "{{ 'sw_followers' if _shardwright_state.host.meta.ready else 'sw_unready_nodes' }}"
  when: inventory_hostname in _shardwright_nodes and shardwright_node_id | int != _shardwright_leader | int
  changed_when: false
  vars:
    _shardwright_leader: >-
      {{ (_shardwright_cluster.results[1].stdout | default('{}', true) | from_json).get('leader') or 0 }}
