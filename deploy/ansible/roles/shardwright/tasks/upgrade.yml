- name: Read the state of the host
  ansible.builtin.import_tasks: state.yml

- name: Install the package
  ansible.builtin.import_tasks: package.yml

# Also before a node's restart, because a proxy on the same host would use the new binary after a crash.
- name: Check the proxy's configuration with the new build
  ansible.builtin.command: shardwright proxy --config /etc/shardwright/proxy.toml --check
  when: inventory_hostname in _shardwright_proxies
  changed_when: false

- name: Restart the service
  ansible.builtin.import_tasks: restart.yml
  vars: {_shardwright_is_upgrade: true}
