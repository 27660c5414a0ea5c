# Generated from deploy/helm/weir by 'make manifests'. See docs/operations/kubernetes.md for the Secret that it needs.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weir-serving
  namespace: weir
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: serving}
---
apiVersion: v1
kind: Service
metadata:
  name: predictions
  namespace: weir
  labels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: serving}
spec:
  type: ClusterIP
  selector: {app.kubernetes.io/name: weir, app.kubernetes.io/component: serving}
  ports:
  - {name: predictions, port: 8000, targetPort: predictions, appProtocol: https}
---
# Agents that serve predictions for all deployments, each with a gateway. The label only=serving reserves their nodes
# for models. Models that have code or do not fit there run as pods of the engine, behind the same gateways.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weir-serving
  namespace: weir
  labels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: serving}
spec:
  serviceName: predictions
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: serving}
  template:
    metadata:
      labels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: serving}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 360
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: serving}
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
        - --label=only=serving
        - --label=user-code=refuse # It could read the cluster secret here.
        - --drain-grace=300s
        - --name=$(NAME)
        - --host=$(ADDRESS)
        - --serve-url=https://predictions.weir.svc:8000
        - --hostnames=predictions.weir.svc,predictions.weir,predictions,predictions.weir.svc.cluster.local
        - --coordinators=weir.weir.svc:7070
        - --metrics-listen=:7079
        - --storage=$(WEIR_STORAGE)
        env:
        - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: HOME, value: /data}
        ports:
        - {name: predictions, containerPort: 8000}
        - {name: metrics, containerPort: 7079}
        readinessProbe:
          httpGet: {path: /v2/health/ready, port: predictions, scheme: HTTPS}
          periodSeconds: 2
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: "1"
            memory: 2Gi
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: temporary, mountPath: /tmp}
      volumes:
      - {name: data, emptyDir: {}}
      - {name: temporary, emptyDir: {}}
