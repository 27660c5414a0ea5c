# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Fine-tunes SmolLM2 on conversations, to rewrite orders in a fixed format. In this directory:
#
#   weir submit chat.yaml --watch
#   weir model pull chat ../pulled
#   python3 to_hugging_face.py ../pulled ../chat-model
apiVersion: weir/v1
kind: Workflow
name: finetune-chat
seed: 1
python: {requirements: requirements.txt} # Add preinstalled: [torch] to use the nodes' PyTorch.

inputs:
  data: {type: file, default: conversations.jsonl}
  pretrained: {type: string, default: HuggingFaceTB/SmolLM2-135M-Instruct}
  rank: {type: integer, default: 8, description: "Rank of the LoRA adapters, or 0 to train all weights."}
  learning_rate: {type: number, default: 0.002, description: Use about 0.0001 to train all weights.}
  epochs: {type: integer, default: 4}

steps:
  split:
    operator: split
    with: {data: "${inputs.data}", text: [messages], validation: 0.1}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      validation: ${steps.split.validation}
      model: {class: "model:ChatModel", arguments: {pretrained: "${inputs.pretrained}", rank: "${inputs.rank}"}}
      optimizer: {name: adam, learning_rate: "${inputs.learning_rate}", weight_decay: 0.01} # AdamW
      # no_decay: [norm] # With rank 0, this exempts the norms.
      clip_norm: 1
      batch: 4
      accumulate: 2
      replicas: 1
      epochs: ${inputs.epochs}

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}

  export:
    operator: export
    with: {model: "${steps.train.model}", name: chat}

outputs:
  perplexity: ${steps.evaluate.perplexity}
