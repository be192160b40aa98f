# Two shards and a proxy, for trying Shardwright; docs/guides/install.md has the commands. The passwords are
# public, so the ports are published only on loopback.
name: shardwright

x-shard: &shard
  image: mariadb:10.11
  environment: {MARIADB_ROOT_PASSWORD: secret}
  command: [--log-bin=binlog, --binlog-format=ROW, --sync-binlog=1, --skip-name-resolve]
  healthcheck:
    test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
    interval: 2s
    retries: 60

services:
  s1:
    <<: *shard
    volumes: ["s1:/var/lib/mysql"]
  s2:
    <<: *shard
    volumes: ["s2:/var/lib/mysql"]

  certificates:
    image: shardwright:latest
    pull_policy: never
    entrypoint: [/usr/bin/shardctl]
    command: [pki, init, --dir, /var/lib/shardwright/pki, --name, "proxy=proxy,localhost,127.0.0.1"]
    volumes: ["proxy:/var/lib/shardwright"]

  proxy:
    image: shardwright:latest
    pull_policy: never
    command: [proxy, --config, /etc/shardwright/proxy.toml]
    # For `docker compose exec proxy shardctl`.
    environment:
      SHARDWRIGHT_TOKEN_FILE: /var/lib/shardwright/pki/admin.token
      SHARDWRIGHT_TLS_CA: /var/lib/shardwright/pki/ca.pem
    ports: ["127.0.0.1:3307:3307", "127.0.0.1:8080:8080"]
    volumes: ["proxy:/var/lib/shardwright", "./proxy.toml:/etc/shardwright/proxy.toml:ro"]
    depends_on:
      certificates: {condition: service_completed_successfully}
      s1: {condition: service_healthy}
      s2: {condition: service_healthy}

volumes:
  s1:
  s2:
  proxy:
