- name: Refuse a host that is not installed
  ansible.builtin.fail:
    msg: This host is not part of the cluster yet. Run install.yml with the current package first.
  when: not sw_state.host.ca

- name: Refuse to skip a version
  ansible.builtin.fail:
    msg: >-
      {{ sw_build.build }} cannot run beside {{ item.build }}, which is on this host: their catalog formats
      ({{ sw_build.format }} and {{ item.format }}) are too far apart. Upgrade to a version in between first.
  loop: >-
    {{ [sw_state.host.build, sw_state.host.meta.build, sw_state.host.proxy.build] | select | unique | list }}
  loop_control: {label: "{{ item.build }}"}
  when: item.format < sw_build.oldest_format or sw_build.format < item.oldest_format

- name: Read the catalog's format and the leader
  ansible.builtin.command: shardctl --output json {{ item }}
  loop: [version, cluster status]
  environment: "{{ sw_shardctl_environment }}"
  delegate_to: "{{ sw_proxies[0] }}"
  run_once: true
  register: sw_cluster
  changed_when: false
  # With no proxy to ask, the package may be the repair. A build that is too old refuses the catalog itself.
  failed_when: false

- name: Refuse a version that cannot read the catalog
  ansible.builtin.fail:
    msg: >-
      The catalog has format {{ sw_format }}, but {{ sw_build.build }} reads only up to {{ sw_build.format }}.
      Use a newer package.
  run_once: true
  when: sw_cluster.results[0].rc == 0 and sw_format | int > sw_build.format
  vars:
    sw_format: "{{ (sw_cluster.results[0].stdout | from_json).catalog_format }}"

- name: Order the metadata nodes
  ansible.builtin.group_by:
    key: "{{ 'sw_followers' if sw_state.host.meta.ready else 'sw_unready_nodes' }}"
  when: inventory_hostname in sw_nodes and shardwright_node_id | int != sw_leader | int
  changed_when: false
  vars:
    sw_leader: "{{ (sw_cluster.results[1].stdout | default('{}', true) | from_json).get('leader') or 0 }}"
