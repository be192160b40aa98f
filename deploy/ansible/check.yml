# Checks the inventory and the hosts, and changes nothing on them. install.yml and upgrade.yml start with this.
- name: Check the inventory and the hosts
  hosts: all
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Run the checks
      ansible.builtin.import_role: {name: shardwright, tasks_from: check}
