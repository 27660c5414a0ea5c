# Weir's image, as 'make package' builds it, in a registry that the nodes can pull from. Required.
# Buckets at gs:// and azblob:// need the image weir-clouds.
image: ""
# Names of Secrets for that registry. Create them in the release's namespace and in engine.namespace.
imagePullSecrets: []

# URL of the blob store, such as s3://bucket?region=eu-central-1. Default: WEIR_STORAGE in the Secret.
storage: ""
# For a store such as file:///srv/weir: a ReadWriteMany claim to mount at its path. Create a claim of this name, for the
# same volume, in the release's namespace and in engine.namespace.
storageClaim: ""
# An existing Secret with the cluster secret in WEIR_TOKEN. Its other keys, such as AWS_ACCESS_KEY_ID, also become
# variables of the coordinators and agents.
secret: weir
# The user and group of all pods, including task pods unless their template sets them. With "auto", the cluster assigns
# them, which OpenShift requires.
userID: 65532

serviceAccounts:
  # If set, the coordinators, the agents and the task pods get ServiceAccounts with these annotations, such as
  # eks.amazonaws.com/role-arn. They are named weir, weir-engine, weir-serving and weir-task.
  annotations: {}

coordinators:
  # Further labels of the pods, such as azure.workload.identity/use: "true", and where they run.
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  # The volume of each of the three coordinators. Kubernetes does not allow changing these later.
  storageClass: "" # Default: the cluster's default class.
  volumeSize: 10Gi
  # The Service "weir". With the type NodePort, nodePort fixes its port on the nodes.
  service: {type: ClusterIP, nodePort: 0, annotations: {}}
  # Further names under which clients reach the API, for the certificate.
  hostnames: []
  # A TLS Secret with a certificate of your own.
  tlsSecret: ""
  extraArgs: []
  # A coordinator that waits for CPU time causes elections, so lower this request only for a trial.
  resources:
    requests: {cpu: 500m, memory: 512Mi}
    limits: {memory: 2Gi}

engine:
  # These three apply to the agent's own pod. For task pods, use podTemplate.
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  # The namespace of the task pods, which the chart creates unless it exists. Use one per release.
  namespace: weir-tasks
  # A namespace that Helm creates enforces the Pod Security Standard "restricted". Argo CD and 'helm template' cannot find
  # out whether it exists, so they label it only if this is set.
  restrictNamespace: false
  # A Pod whose container "task" runs each task: node selection, tolerations, volumes, variables and the default image
  # for commands and PyTorch modules. Weir's own image has no shell and no Python.
  podTemplate: |
    apiVersion: v1
    kind: Pod
    spec:
      containers:
      - name: task
        # image: python:3.12
  extraArgs: [] # such as --engine-limit=cpu=512,memory=4TiB
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

serving:
  replicas: 2 # 0 if you deploy no models
  # How long a stopping agent may keep serving while its models load elsewhere. It needs at least two replicas.
  drainSeconds: 300
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  # The Service "predictions".
  service: {type: ClusterIP, nodePort: 0, annotations: {}}
  # The endpoint that Weir prints. Default: that of ingress.predictionsHost, or else of the Service.
  url: ""
  # Further names under which clients reach the gateways, for the certificate.
  hostnames: []
  # A TLS Secret with a certificate of your own.
  tlsSecret: ""
  extraArgs: []
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 2Gi}

# An Ingress is created if a host is set. Its controller must connect to the backends with HTTPS.
ingress:
  apiHost: "" # the console and the HTTP API
  predictionsHost: ""
  className: ""
  # A TLS Secret with a certificate for the hosts. Default: the controller's certificate.
  tlsSecret: ""
  annotations: {}

# Also render the release's Namespace, for manifests that are applied without Helm.
renderNamespace: false
