package kubernetes

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
)

// This file keeps the store's credentials out of the task's container (EN5). A sidecar in Weir's own image holds them,
// and serves the task's part of the store on a Unix socket. The template describes one container, so its variables and
// mounts are divided: the sidecar gets all of them, and the task gets only the ones that give no access to a store.

// Volumes of the sidecar. The task mounts only the socket.
const (
	socketVolume, socketDir     = "weir-socket", "/run/weir/socket"
	settingsVolume, settingsDir = "weir-settings", "/run/weir/settings"
	spoolVolume, spoolDir       = "weir-spool", "/run/weir/spool"
	// maskVolume is an empty directory that covers a store inside one of the task's volumes.
	maskVolume = "weir-mask"

	proxySocket  = socketDir + "/store"
	settingsFile = "settings.json"
)

// The sidecar's memory request, and its limit, which covers the transfers in flight.
const proxyMemory, proxyMemoryLimit = 32 << 20, 256 << 20

// SpoolVariable passes the sidecar its ephemeral-storage limit in bytes. Kubernetes fills it in, because the limit may come
// from a LimitRange. Without a limit, it is the node's capacity.
const SpoolVariable = "WEIR_SPOOL_BYTES"

func proxyVolumes(secret string) []any {
	return []any{
		secretVolume(settingsVolume, secret, settingsFile),
		emptyVolume(socketVolume),
		emptyVolume(spoolVolume),
		emptyVolume(maskVolume),
	}
}

// proxy returns the sidecar. As an init container that restarts, it starts before the task and stops after it.
func (c Config) proxy(t template) object {
	// The sidecar requests no CPU, so that a task can have all of a node's CPUs. The 0 is explicit to satisfy a
	// ResourceQuota.
	requests := object{"cpu": "0", "memory": fmt.Sprint(proxyMemory)}
	limits := object{"memory": fmt.Sprint(proxyMemoryLimit)}
	for _, name := range []string{"cpu", "ephemeral-storage"} { // A ResourceQuota may require these of every container.
		if limit, ok := section(section(t.container, "resources"), "limits")[name]; ok {
			requests[name], limits[name] = "0", limit
		}
	}
	fixed := containerSpec{
		Name: proxyContainer, Image: c.Image, RestartPolicy: "Always",
		Args: []string{"task", "proxy", "--order=" + orderDir + "/" + orderFile, "--settings=" + settingsDir + "/" + settingsFile, "--socket=" + proxySocket},
		Env: slices.Concat(list(t.container, "env"), list(t.proxy, "env"), []any{
			envVar{Name: "TMPDIR", Value: spoolDir},
			envVar{Name: "GOMEMLIMIT", Value: fmt.Sprint(proxyMemoryLimit / 4 * 3)},
			downwardVar{Name: SpoolVariable, ValueFrom: valueSource{Resource: resourceRef{Name: "limits.ephemeral-storage"}}},
		}),
		EnvFrom: slices.Concat(list(t.container, "envFrom"), list(t.proxy, "envFrom")),
		VolumeMounts: slices.Concat(list(t.container, "volumeMounts"), list(t.proxy, "volumeMounts"), []any{
			volumeMount{Name: orderVolume, Path: orderDir, ReadOnly: true},
			volumeMount{Name: settingsVolume, Path: settingsDir, ReadOnly: true},
			volumeMount{Name: socketVolume, Path: socketDir},
			volumeMount{Name: spoolVolume, Path: spoolDir},
		}),
	}
	defaults := containerSpec{Resources: requirements{Requests: requests, Limits: limits}, SecurityContext: restricted, TerminationMessagePolicy: logsOnError}
	inherited := object{"securityContext": section(t.container, "securityContext")} // A store's volume may need the task's user.
	return withTemplate(fixed, merge(t.proxy, inherited), defaults)
}

// taskVariables returns the template's variables without those of the cloud SDKs. The contents of envFrom are unknown
// here, so the variables that would hold credentials are overridden.
func taskVariables(t template) []any {
	variables := slices.DeleteFunc(slices.Clone(list(t.container, "env")), func(v any) bool { return bucket.IsVariable(field(v, "name")) })
	if len(list(t.container, "envFrom")) > 0 {
		for _, name := range append(bucket.SecretVariables(), "WEIR_TOKEN") {
			variables = append(variables, envVar{Name: name, Value: ""})
		}
	}
	return variables
}

// taskMounts returns the template's mounts without those that hold a file of credentials or the store. A store in a
// subdirectory of a volume is covered instead, because the rest may be input data.
func (c Config) taskMounts(t template) []any {
	files := c.credentialFiles(t)
	store, isDirectory := blob.DirectoryOf(c.Storage)
	var mounts []any
	needsMask := false
	for _, mount := range list(t.container, "volumeMounts") {
		dir := field(mount, "mountPath")
		if slices.ContainsFunc(files, func(file string) bool { return isWithin(file, dir) }) || (isDirectory && isWithin(dir, store)) {
			continue
		}
		mounts = append(mounts, mount)
		needsMask = needsMask || (isDirectory && isWithin(store, dir))
	}
	if needsMask {
		mounts = append(mounts, volumeMount{Name: maskVolume, Path: path.Clean(store), ReadOnly: true})
	}
	return mounts
}

// credentialFiles returns the credentials files named by the agent's or the template's environment variables.
func (c Config) credentialFiles(t template) (files []string) {
	variables := make(map[string]string)
	for _, variable := range c.Environment {
		name, value, _ := strings.Cut(variable, "=")
		variables[name] = value
	}
	for _, variable := range slices.Concat(list(t.container, "env"), list(t.proxy, "env")) {
		variables[field(variable, "name")] = field(variable, "value")
	}
	maps.DeleteFunc(variables, func(name, value string) bool { return value == "" || !bucket.NamesCredentialFile(name) })
	return slices.Collect(maps.Values(variables))
}

// isWithin reports whether a path is dir or below it.
func isWithin(name, dir string) bool {
	return strings.HasPrefix(path.Clean(name)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
}

// withoutIdentity returns the annotations that keep the workload identity webhooks of EKS and AKS from injecting the
// service account's cloud credentials into the task's container.
func withoutIdentity(t template) object {
	annotations := object{}
	for name, separator := range map[string]string{"eks.amazonaws.com/skip-containers": ",", "azure.workload.identity/skip-containers": ";"} {
		annotations[name] = taskContainer
		if others, _ := t.annotations[name].(string); others != "" {
			annotations[name] = others + separator + taskContainer
		}
	}
	return annotations
}

// isolationGap returns how the template lets a task reach the sidecar's credentials, or "".
func (c Config) isolationGap(t template) string {
	for _, setting := range []string{"shareProcessNamespace", "hostPID"} {
		if t.spec[setting] == true {
			return "the pod template sets " + setting + ", so user code can read the store's credentials from the container " + proxyContainer + "; remove it"
		}
	}
	switch {
	case section(t.container, "securityContext")["privileged"] == true:
		return "the pod template makes the task's container privileged, so user code can read the store's credentials; remove 'privileged'"
	case t.spec["automountServiceAccountToken"] == true:
		return "the pod template sets automountServiceAccountToken, so user code has the permissions of the pod's service account; remove it"
	case strings.HasPrefix(c.Storage, "gs://") && t.spec["serviceAccountName"] != nil:
		return "Google Cloud grants a service account's identity to all containers of a pod; use a key file in GOOGLE_APPLICATION_CREDENTIALS"
	}
	return ""
}
