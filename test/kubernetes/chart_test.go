//go:build linux

package kubernetes_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/kubernetes"
)

func TestChart(t *testing.T) {
	w := weir{kubernetes.Start(t), t}
	w.run("the manifests are current", func(w weir) {
		if _, err := w.Try("mkdir rendered; deploy/helm/render rendered; diff -r deploy/kubernetes rendered"); err != nil {
			w.t.Errorf("run 'make manifests': %v", err)
		}
	})
	w.run("the API server accepts every setting", func(w weir) {
		w.Write("all.yaml", `
image: registry.example.com/weir:1.0
imagePullSecrets: [registry]
storage: file:///srv/weir
storageClaim: shared
secret: keys
userID: 1000680000
serviceAccounts: {annotations: {eks.amazonaws.com/role-arn: role}}
coordinators: {storageClass: fast, volumeSize: 1Gi, service: {type: NodePort, nodePort: 30070}, hostnames: [api.internal], tlsSecret: api, extraArgs: [--keep-files=48h]}
engine: {namespace: kube-public, podTemplate: {spec: {initContainers: [{name: weir-proxy, resources: {requests: {cpu: 10m}}}]}}}
serving: {replicas: 3, service: {type: LoadBalancer, annotations: {scheme: https}}, hostnames: [predict.internal], tlsSecret: predictions}
ingress: {apiHost: weir.example.com, predictionsHost: predict.example.com, className: traefik, tlsSecret: public, annotations: {a: b}}`)
		w.Write("pods.yaml", `
coordinators: &pods {podLabels: {azure.workload.identity/use: "true"}, nodeSelector: {pool: system}, tolerations: [{key: CriticalAddonsOnly, operator: Exists}]}
engine: *pods
serving: *pods`)
		rendered := w.Sh(`helm template weir deploy/helm/weir --namespace default --values all.yaml --values pods.yaml > all.out.yaml
			kubectl apply --server-side --force-conflicts --dry-run=server --validate=strict -f all.out.yaml >&2
			cat all.out.yaml`)
		for text, want := range map[string]int{
			"--serve-url=https://predict.example.com\n": 1, "weir.example.com,api.internal\n": 1, "storageClassName: fast": 1,
			"role-arn: role": 4, "serviceAccountName: weir": 4, "claimName: shared": 4, "- name: registry": 4, "name: weir-proxy": 1,
			"nodePort: 30070": 1, "scheme: https": 1, "--certificate=": 2, "--storage=file:///srv/weir": 3,
			"runAsUser: 1000680000": 4, "azure.workload.identity/use": 3, `{"pool":"system"}`: 3, "CriticalAddonsOnly": 3,
		} {
			if got := strings.Count(rendered, text); got != want {
				w.t.Errorf("%q occurs %d times, want %d", text, got, want)
			}
		}
	})
	w.run("the cluster can assign the user", func(w weir) {
		if users := w.Sh("helm template weir deploy/helm/weir --set image=a,userID=auto | grep -o 'runAsUser.*'"); users != "runAsUser: null" {
			w.t.Errorf("only the template of task pods must name a user, and null; got:\n%s", users)
		}
	})
	w.run("only a namespace that is known to be new is labeled", func(w weir) {
		for flags, want := range map[string]bool{
			"":                                    false, // as Argo CD renders it
			"--set engine.restrictNamespace=true": true,
			"--dry-run=server":                    true,
			"--dry-run=server --set engine.namespace=kube-public": false,
		} {
			if got := strings.Contains(w.Sh("helm template weir deploy/helm/weir --set image=a "+flags), "pod-security"); got != want {
				w.t.Errorf("with the flags %q, the namespace is labeled: %v", flags, got)
			}
		}
	})
	w.run("mistakes are refused", func(w weir) {
		for values, want := range map[string]string{
			"storage=s3://a":                                      "image: not set",
			"image=a,coordinators.storageclass=b":                 "storageclass",
			"image=a,storage=s3://a,storageClaim=b":               "the store is not a directory",
			"image=a,engine.namespace=default":                    "engine.namespace",
			"image=a,ingress.apiHost=h,ingress.predictionsHost=h": "use two names",
		} {
			if _, err := w.Try("values='" + values + "'\nhelm template weir deploy/helm/weir --set $values"); err == nil || !strings.Contains(strings.SplitN(err.Error(), "exit status", 2)[1], want) {
				w.t.Errorf("%s: got %v, want %q", values, err, want)
			}
		}
	})
}
