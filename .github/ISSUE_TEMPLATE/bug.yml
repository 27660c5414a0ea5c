name: Bug report
description: Report a wrong result, a failure or a misleading message.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Report a vulnerability privately, as SECURITY.md describes. Never paste a token, a cluster secret or a console login link.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the full error. For a failed run, add the relevant parts of `weir run show RUN` and `weir run logs RUN`.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: Steps to reproduce
      description: The commands, the workflow or script, and how you installed Weir.
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of weir doctor
      description: >-
        Run `weir doctor` where the problem occurs. For a problem with GPUs, add the report of `weir drill gpus`.
        `weir doctor` does not print your token, but it shows paths, addresses and names from your cluster, and quotes
        errors of other systems, such as your storage. Read it first, and replace anything private.
      render: text
    validations:
      required: true
