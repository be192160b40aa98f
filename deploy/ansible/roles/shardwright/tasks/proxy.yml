- name: Configure the proxy
  ansible.builtin.template:
    src: proxy.toml.j2
    dest: /etc/shardwright/proxy.toml
    owner: root
    group: shardwright
    mode: "0640"
    validate: shardwright proxy --config %s --check

- name: Start or restart the proxy
  ansible.builtin.import_tasks: restart.yml
  vars: {sw_service: proxy}
