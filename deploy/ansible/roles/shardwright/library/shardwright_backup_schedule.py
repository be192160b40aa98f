#!/usr/bin/python
"""Runs `shardctl backup schedule`, unless the cluster has that schedule: a new one restarts the archiving."""

import json

from ansible.module_utils.basic import AnsibleModule

SCHEDULE = ["shardctl", "backup", "schedule"]


def is_current(module, options):
    if not module.get_bin_path("shardctl"):
        return False
    status, output, _ = module.run_command(["shardctl", "--output", "json", "backup", "list"])
    if status != 0:
        return False
    current = json.loads(output)
    if not current["schedule"] or current["location"] != module.params["location"].rstrip("/"):
        return False
    if module.params["key_file"] and not current["encrypted"]:
        return False
    # A dry run prints the current schedule with the options applied, so 24h equals 1d.
    before = module.run_command([*SCHEDULE, "--dry-run"], check_rc=True)[1]
    after = module.run_command([*SCHEDULE, "--dry-run", *options], check_rc=True)[1]
    return before == after


def main():
    module = AnsibleModule(
        argument_spec={
            "location": {"required": True},
            "key_file": {"no_log": False},
            "options": {"type": "dict", "required": True},
        },
        supports_check_mode=True,
    )
    options = [f"--{name.replace('_', '-')}={value}" for name, value in module.params["options"].items()]
    changed = not is_current(module, options)
    if changed and not module.check_mode:
        key = ["--key-file", module.params["key_file"]] if module.params["key_file"] else []
        module.run_command([*SCHEDULE, "--to", module.params["location"], *key, *options], check_rc=True)
    module.exit_json(changed=changed)


if __name__ == "__main__":
    main()
