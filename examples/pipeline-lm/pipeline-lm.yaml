# yaml-language-server: $schema=../../workflow/workflow.schema.json
#
# Fine-tunes all weights of DistilGPT2 in three workers, none of which holds the whole model. In this directory:
#
#   weir submit pipeline-lm.yaml --watch
#   weir model pull sharded-orders ../pulled
#   python3 to_hugging_face.py ../pulled ../orders-model
apiVersion: weir/v1
kind: Workflow
name: pipeline-lm
seed: 1
python: {requirements: requirements.txt} # Add preinstalled: [torch] to use the nodes' PyTorch.

inputs:
  data: {type: file, default: ../finetune-lm/orders.csv}
  pretrained: {type: string, default: distilbert/distilgpt2, description: "A model of the GPT-2, Llama or Qwen family."}
  shards: {type: integer, default: 3}
  epochs: {type: integer, default: 2}

steps:
  split:
    operator: split
    with: {data: "${inputs.data}", text: [prompt, answer]}

  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {class: "model:LanguageModel", arguments: {pretrained: "${inputs.pretrained}"}}
      model_parallel: {split: pipeline, shards: "${inputs.shards}", micro_batches: 4}
      optimizer: {name: adam, learning_rate: 0.0001, weight_decay: 0.01}
      batch: 8
      replicas: 1
      workers: ${inputs.shards}
      servers: 3
      epochs: ${inputs.epochs}

  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}"}

  export:
    operator: export
    with: {model: "${steps.train.model}", name: sharded-orders}

outputs:
  perplexity: ${steps.evaluate.perplexity}
