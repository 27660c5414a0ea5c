apiVersion: weir/v1
kind: Workflow
name: memory
steps:
  s:
    operator: command
    resources: {memory: 64MiB}
    with:
      code: none
      command:
        - python3
        - -uc
        - |
          b"x" * (256 << 20)
