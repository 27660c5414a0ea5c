self-hosted-runner:
  labels: [weir]
