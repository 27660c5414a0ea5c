apiVersion: weir/v1
kind: Workflow
name: greeting
steps:
  greet: {operator: command, with: {command: [echo, hello]}}
