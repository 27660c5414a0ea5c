# Runs a command with a child process until it is canceled.
apiVersion: weir/v1
kind: Workflow
name: endless

steps:
  wait:
    operator: command
    with: {command: [sh, -c, 'sleep 100000 & wait']}
    retries: 5
