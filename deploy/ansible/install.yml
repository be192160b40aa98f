# Installs the cluster in the inventory, adds what is missing from it, and applies changed settings:
#   ansible-playbook -i inventory.ini install.yml [--check --diff]
- name: Check the inventory and the hosts
  ansible.builtin.import_playbook: check.yml

- name: Install the hosts
  hosts: all
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Install the host
      ansible.builtin.import_role: {name: shardwright, tasks_from: install}

- name: Start or restart the proxies, one at a time
  hosts: sw_unready_proxies:proxies
  serial: 1
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Configure and start the proxy
      ansible.builtin.import_role: {name: shardwright, tasks_from: proxy}

- name: Configure the cluster
  hosts: proxies[0]
  gather_facts: false
  become: true
  tasks:
    - name: Add the shards and replicas
      ansible.builtin.import_role: {name: shardwright, tasks_from: shards}
    - name: Set the zones
      ansible.builtin.import_role: {name: shardwright, tasks_from: zones}
    - name: Schedule the backups
      ansible.builtin.import_role: {name: shardwright, tasks_from: backup_schedule}
    - name: Clean up
      ansible.builtin.import_role: {name: shardwright, tasks_from: cleanup}
    - name: Report the findings
      ansible.builtin.import_role: {name: shardwright, tasks_from: report}
      when: not ansible_check_mode
