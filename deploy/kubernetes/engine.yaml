# Generated from deploy/helm/weir by 'make manifests'. See docs/operations/kubernetes.md for the Secret that it needs.
# Task pods have a separate namespace, so permission to create pods there gives no access to the cluster secret.
apiVersion: v1
kind: Namespace
metadata:
  name: weir-tasks
  labels:
    pod-security.kubernetes.io/enforce: restricted
  annotations:
    helm.sh/resource-policy: keep # It may hold the claim of the store.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weir-engine
  namespace: weir
---
# Template for task pods: node selection, tolerations, volumes, environment variables and the image for commands.
apiVersion: v1
kind: ConfigMap
metadata: {name: weir-engine, namespace: weir}
data:
  pod.yaml: |
    apiVersion: v1
    kind: Pod
    spec:
      containers:
      - name: task
        # image: python:3.12
---
# Lets the agent find the cluster's capacity, and lost nodes. Without this permission, set the capacity with --engine-limit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: weir-engine}
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: weir-engine}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-engine}
subjects:
- {kind: ServiceAccount, name: weir-engine, namespace: weir}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weir-engine, namespace: weir-tasks}
rules:
- apiGroups: [""]
  resources: [pods]
  verbs: [create, delete, get, list, watch]
- apiGroups: [""]
  resources: [secrets] # task specs; each is deleted with its pod
  verbs: [create, get]
- apiGroups: [""]
  resources: [events] # why a pod does not start
  verbs: [list, watch]
---
# The agent reads its own pod, because task pods use the same image by default.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weir-engine, namespace: weir}
rules:
- apiGroups: [""]
  resources: [pods]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weir-engine, namespace: weir-tasks}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-engine}
subjects:
- {kind: ServiceAccount, name: weir-engine, namespace: weir}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weir-engine, namespace: weir}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-engine}
subjects:
- {kind: ServiceAccount, name: weir-engine, namespace: weir}
---
# The agent that runs Weir's tasks as pods.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: weir-engine
  namespace: weir
  labels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: engine}
spec:
  replicas: 1
  strategy: {type: Recreate} # only one agent may run per Weir node
  selector:
    matchLabels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: engine}
  template:
    metadata:
      labels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: engine}
      annotations: {weir-ml.github.io/pod-template: "390efac9705ad9e9"} # restarts the agent when Helm changes it
    spec:
      serviceAccountName: weir-engine
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      tolerations: [{"effect":"NoExecute","key":"node.kubernetes.io/unreachable","operator":"Exists","tolerationSeconds":0}]
      containers:
      - name: agent
        image: weir
        envFrom:
        - secretRef: {name: weir}
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 10
          failureThreshold: 6
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        args:
        - agent
        - --engine=kubernetes
        - --name=kubernetes
        - --namespace=weir-tasks
        - --pod-template=/etc/weir/pod.yaml
        - --host=$(ADDRESS)
        - --coordinators=weir.weir.svc:7070
        - --metrics-listen=:7079
        - --storage=$(WEIR_STORAGE)
        env:
        - {name: ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: HOME, value: /tmp}
        - {name: WEIR_ADDR, value: "weir.weir.svc:7070"} # for 'kubectl exec … weir'
        ports:
        - {name: metrics, containerPort: 7079}
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 2
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 128Mi
        volumeMounts:
        - {name: template, mountPath: /etc/weir}
        - {name: temporary, mountPath: /tmp}
      volumes:
      - {name: template, configMap: {name: weir-engine}}
      - {name: temporary, emptyDir: {}}
