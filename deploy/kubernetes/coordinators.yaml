# Generated from deploy/helm/weir by 'make manifests'. See docs/operations/kubernetes.md for the Secret that it needs.
