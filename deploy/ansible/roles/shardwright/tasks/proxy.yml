- name: Configure the proxy
  ansible.builtin.template:
    src: proxy.toml.j2
    dest: /etc/shardwright/proxy.toml
    owner: root
    group: shardwright
    mode: "0640"
    validate: shardwright proxy --config %s --check
  register: _shardwright_proxy_file

- name: Start or restart the proxy
  ansible.builtin.import_tasks: restart.yml
  vars: {_shardwright_service: proxy}
