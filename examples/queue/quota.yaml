# The team vision is sure of 24 of the 32 GPUs. Others may borrow them for work that can be preempted.
teams:
  vision: {quota: {gpus: 24}}
