apiVersion: weir/v1
kind: Workflow
name: limits
steps:
  s:
    operator: command
    resources: {memory: 384MiB}
    with:
      code: none
      command:
        - python3
        - -uc
        - |
          import os
          assert os.getuid() != 0
          group = "/sys/fs/cgroup" + open("/proc/self/cgroup").read().strip().removeprefix("0::")
          assert int(open(group + "/memory.max").read()) == 384 << 20
          assert int(open(group + "/pids.max").read()) > 0
          files = [open("/dev/null") for _ in range(1500)]
