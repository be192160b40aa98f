#!/usr/bin/python
"""Waits until all `urls` are ready. After `timeout` seconds, fails with `advice` and the log of `unit`."""

import time

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.shardwright import why_not_ready


def main():
    module = AnsibleModule(
        argument_spec={
            "urls": {"type": "list", "elements": "str", "required": True},
            "timeout": {"type": "int", "required": True},
            "advice": {"required": True},
            "unit": {},
        }
    )
    deadline = time.monotonic() + module.params["timeout"]
    while True:
        probes = ((url, why_not_ready(url)) for url in module.params["urls"])
        failures = [f"{url} is not ready ({why})" for url, why in probes if why]
        if not failures:
            module.exit_json(changed=False)
        if time.monotonic() > deadline:
            break
        time.sleep(0.5)
    details = {}
    if module.params["unit"]:
        command = ["journalctl", "--unit", module.params["unit"], "--lines=15", "--output=cat"]
        details["log"] = module.run_command(command)[1]
    module.fail_json(msg=f"{'; '.join(failures)}. {module.params['advice']}", **details)


if __name__ == "__main__":
    main()
