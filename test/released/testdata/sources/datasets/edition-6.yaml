apiVersion: weir/v1
kind: Workflow
name: edition-6
seed: 7
inputs:
  chats: {type: file, default: ../data/chats.jsonl}
  durations: {type: file, default: ../data/durations}
steps:
  nested:
    operator: split
    with:
      data: ${inputs.chats}
      label: label
      text: [message]
  durations:
    operator: split
    with:
      data: ${inputs.durations}
      label: label
      normalize: none
