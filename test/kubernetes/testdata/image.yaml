apiVersion: weir/v1
kind: Workflow
name: image
steps:
  greet:
    operator: command
    image: system  # Weir's own image has no shell.
    with:
      command: [sh, -c, "echo hello from $WEIR_STEP"]
      code: none
