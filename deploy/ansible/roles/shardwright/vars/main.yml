# Derived from the inventory; not meant to be set.
sw_nodes: "{{ groups.metadata | default([]) }}"
sw_proxies: "{{ groups.proxies | default([]) }}"
sw_servers: "{{ groups.shards | default([]) }}"
sw_has_package: "{{ inventory_hostname in sw_nodes + sw_proxies }}"
sw_has_mariadb: "{{ inventory_hostname in sw_servers and shardwright_install_mariadb | bool }}"

sw_secrets: "{{ shardwright_secrets | expanduser | realpath }}"
sw_package: "{{ shardwright_package | expanduser | realpath }}"
sw_local_bin: "{{ sw_secrets }}/.package/usr/bin"
sw_mariadb_marker: /var/lib/mysql/shardwright-prepared

sw_shardctl_environment:
  SHARDWRIGHT_ENDPOINT: >-
    {{ sw_proxies | map('extract', hostvars, 'sw_address')
       | map('regex_replace', '$', ':' ~ shardwright_admin_port) | join(',') }}
  SHARDWRIGHT_TOKEN_FILE: /etc/shardwright/admin.token
  SHARDWRIGHT_TLS_CA: /etc/shardwright/ca.pem

sw_shard_account:
  manager_user: shardwright_manager
  manager_password_file: /etc/shardwright/manager.password
  tls_ca: /etc/shardwright/{{ 'shard-ca.pem' if shardwright_shard_ca else 'ca.pem' }}

sw_proxy_config:
  proxy:
    listen: 0.0.0.0:{{ shardwright_proxy_port }}
    tls_cert: /etc/shardwright/host.pem
    tls_key: /etc/shardwright/host.key
    require_tls: true
    # Time for the load balancer to notice that the proxy is not ready, and then for open transactions.
    shutdown_delay_s: 10
    shutdown_timeout_s: 300
    name: "{{ inventory_hostname }}"
  meta:
    endpoints: >-
      {{ sw_nodes | map('extract', hostvars, 'sw_address')
         | map('regex_replace', '$', ':' ~ shardwright_metadata_port) | sort }}
    token_file: /etc/shardwright/cluster.token
    tls_ca: /etc/shardwright/ca.pem
    dir: /var/lib/shardwright/proxy
  history:
    dir: /var/lib/shardwright/proxy/history
  audit:
    file: /var/log/shardwright/audit.log
    file_bytes_max: 268435456
  peers:
    listen: 0.0.0.0:{{ shardwright_peer_port }}
    advertise: "{{ sw_address }}:{{ shardwright_peer_port }}"
  admin:
    listen: 0.0.0.0:{{ shardwright_admin_port }}
    tls_cert: /etc/shardwright/host.pem
    tls_key: /etc/shardwright/host.key
    token_file: /etc/shardwright/admin.token
    hosts: "{{ [sw_address, shardwright_load_balancer] | select | list }}"
  new_shards: "{{ {'name': 'new', 'host': '-'} | combine(sw_shard_account) }}"
