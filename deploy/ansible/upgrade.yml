# Upgrades the cluster to shardwright_package, one process at a time:
#   ansible-playbook -i inventory.ini upgrade.yml
# Processes that are not ready go first, so that a run that failed can be repeated or reverted.
- name: Check the inventory and the hosts
  ansible.builtin.import_playbook: check.yml

- name: Check that the versions can run side by side
  hosts: metadata:proxies
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Compare the versions
      ansible.builtin.import_role: {name: shardwright, tasks_from: compatibility}

- name: Upgrade the metadata nodes, the leader last
  hosts: sw_unready_nodes:sw_followers:metadata
  serial: 1
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Upgrade the process
      ansible.builtin.import_role: {name: shardwright, tasks_from: upgrade}
      vars: {_shardwright_service: meta}

- name: Upgrade the proxies
  hosts: sw_unready_proxies:proxies
  serial: 1
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Upgrade the process
      ansible.builtin.import_role: {name: shardwright, tasks_from: upgrade}
      vars: {_shardwright_service: proxy}

- name: Inspect the cluster
  hosts: proxies[0]
  gather_facts: false
  become: true
  tasks:
    - name: Report the findings
      ansible.builtin.import_role: {name: shardwright, tasks_from: report}
      when: not ansible_check_mode
