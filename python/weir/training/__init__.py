"""Compute PyTorch models for Weir's workers, which own the data, the parameters and the optimizer.

A worker starts `python -m weir.training`. `protocol` handles its requests, `module` computes gradients and outputs, and
`errors` reports failures. docs/reference/plugins.md describes the protocol.
"""
