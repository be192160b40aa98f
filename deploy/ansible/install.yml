# Installs the cluster in the inventory, adds what is missing from it, and applies changed settings:
#   ansible-playbook -i inventory.ini install.yml
- ansible.builtin.import_playbook: check.yml

- name: Install the hosts
  hosts: all
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_role: {name: shardwright, tasks_from: install}

- name: Start or restart the proxies, one at a time
  hosts: sw_unready_proxies:proxies
  serial: 1
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_role: {name: shardwright, tasks_from: proxy}

- name: Add the shards and replicas
  hosts: proxies[0]
  gather_facts: false
  become: true
  tasks:
    - ansible.builtin.import_role: {name: shardwright, tasks_from: shards}
    - ansible.builtin.import_role: {name: shardwright, tasks_from: report}
