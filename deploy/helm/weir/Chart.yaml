apiVersion: v2
name: weir
description: Runs machine learning workflows, trains models on a cluster, and serves them
type: application
# 'make generate' copies both versions from cmd/weir/VERSION.
version: 1.4.0
appVersion: 1.4.0
kubeVersion: ">=1.30.0-0" # for sidecar containers and the sleep hook
