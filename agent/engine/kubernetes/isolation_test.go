package kubernetes

import (
	"slices"
	"strings"
	"testing"
)

// values returns one field of each item of the list at a path.
func values(pod object, path, name string) (found []string) {
	items, _ := lookup(pod, path).([]any)
	for _, item := range items {
		found = append(found, field(item, name))
	}
	return found
}

func TestOnlyTheProxyGetsCredentials(t *testing.T) {
	pod := buildPodWith(t, Config{Environment: []string{"GOOGLE_APPLICATION_CREDENTIALS=/google/key.json", "AWS_CA_BUNDLE=/ca/ca.pem"}}, `
metadata: {annotations: {eks.amazonaws.com/skip-containers: logs}}
spec:
  containers:
  - name: task
    image: python
    envFrom: [{secretRef: {name: keys}}]
    env:
    - {name: AWS_SECRET_ACCESS_KEY, valueFrom: {secretKeyRef: {name: store, key: secret}}}
    - {name: AWS_WEB_IDENTITY_TOKEN_FILE, value: /identity/token}
    - {name: HTTPS_PROXY, value: "http://proxy"}
    volumeMounts: [{name: identity, mountPath: /identity/}, {name: google, mountPath: /google}, {name: ca, mountPath: /ca}, {name: id, mountPath: /id}]
`, worker)
	const task, proxy = "spec containers task ", "spec initContainers weir-proxy "
	for path, want := range map[string]any{
		proxy + "image":         "weir:1",
		proxy + "restartPolicy": "Always",
		proxy + "env AWS_SECRET_ACCESS_KEY valueFrom secretKeyRef name": "store",
		proxy + "env HTTPS_PROXY value":                                 "http://proxy",
		proxy + "volumeMounts identity mountPath":                       "/identity/",
		task + "env AWS_SECRET_ACCESS_KEY valueFrom":                    nil,
		task + "env AWS_SECRET_ACCESS_KEY value":                        "", // It overrides envFrom.
		task + "env AWS_WEB_IDENTITY_TOKEN_FILE":                        nil,
		task + "env HTTPS_PROXY value":                                  "http://proxy",
		"metadata annotations eks.amazonaws.com/skip-containers":        "logs,task",
		"metadata annotations azure.workload.identity/skip-containers":  "task",
	} {
		if got := lookup(pod, path); got != want {
			t.Errorf("%s is %v, want %v", path, got, want)
		}
	}
	want := []string{"ca", "id", "weir-order", "weir-socket", "weir-work", "weir-shared-memory", "weir-program"}
	if got := values(pod, task+"volumeMounts", "name"); !slices.Equal(got, want) {
		t.Errorf("the task mounts %v, want %v", got, want)
	}
	if got := values(pod, "spec volumes weir-order secret items", "key"); !slices.Equal(got, []string{orderFile}) {
		t.Errorf("the task's volume has the keys %v of the Secret", got)
	}
}

func TestDirectoryStoreIsHiddenFromTheTask(t *testing.T) {
	for mount, want := range map[string][]string{
		"/srv/weir":         nil,
		"/srv/weir/objects": nil,
		"/srv":              {"shared", maskVolume},
		"/srv/weird":        {"shared"},
	} {
		pod := buildPodWith(t, Config{Storage: "file:///srv/weir/"}, "spec: {containers: [{name: task, volumeMounts: [{name: shared, mountPath: "+mount+"}]}]}", worker)
		names := values(pod, "spec containers task volumeMounts", "name")
		if got := names[:slices.Index(names, orderVolume)]; !slices.Equal(got, want) {
			t.Errorf("%s: the task mounts %v, want %v", mount, got, want)
		}
		if got := lookup(pod, "spec initContainers weir-proxy volumeMounts shared mountPath"); got != mount {
			t.Errorf("%s: the proxy mounts it at %v", mount, got)
		}
	}
}

func TestTemplatesThatDefeatIsolationAreReported(t *testing.T) {
	for spec, want := range map[string]string{
		"serviceAccountName: tasks":          "",
		"shareProcessNamespace: true":        "shareProcessNamespace",
		"hostPID: true":                      "hostPID",
		"automountServiceAccountToken: true": "automountServiceAccountToken",
		"containers: [{name: task, securityContext: {privileged: true}}]": "privileged",
	} {
		template, err := parseTemplate([]byte("spec: {" + spec + "}"))
		if got := (Config{Storage: "s3://a"}).isolationGap(template); err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, %v", spec, got, err)
		}
	}
}
