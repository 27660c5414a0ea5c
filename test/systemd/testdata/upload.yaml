apiVersion: weir/v1
kind: Workflow
name: upload
inputs:
  data: {type: file}
steps:
  s:
    operator: command
    with: {code: none, command: [grep, "^77,231.5$", "${inputs.data}"]}
