package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
)

// Waiting reasons that a kubelet reports for a container that cannot start.
const (
	reasonCreating    = "ContainerCreating"
	reasonImagePull   = "ImagePullBackOff"
	reasonConfigError = "CreateContainerConfigError"
)

// prepare resolves a container's image, volumes, environment and command. The caller retries on error, since the cause
// may be fixed later.
func (s *sandbox) prepare(ctx context.Context, c Container) (ready container, reason string, err error) {
	image, ok := s.kubelet.images[c.Image]
	if !ok {
		return container{}, reasonImagePull, fmt.Errorf("no image %q can be pulled", c.Image)
	}
	podSecurity := s.pod.Spec.SecurityContext
	user := lastSet(image.User, podSecurity.RunAsUser, c.SecurityContext.RunAsUser)
	if user == 0 && lastSet(false, podSecurity.RunAsNonRoot, c.SecurityContext.RunAsNonRoot) {
		return container{}, reasonConfigError, errors.New("container has runAsNonRoot and image will run as root")
	}
	ready = container{
		Root: filepath.Join(s.dir, "root"), Files: image.Files, Dirs: image.Dirs, Directory: cmp.Or(c.WorkingDir, "/"),
		Hostname: cmp.Or(s.pod.Spec.Hostname, s.pod.Metadata.Name), User: user, Group: lastSet(0, podSecurity.RunAsGroup, c.SecurityContext.RunAsGroup),
		ReadOnly: c.SecurityContext.ReadOnlyRootFilesystem != nil && *c.SecurityContext.ReadOnlyRootFilesystem,
	}
	if podSecurity.FSGroup != nil {
		ready.Groups = []int{*podSecurity.FSGroup}
	}
	if err := os.MkdirAll(ready.Root, 0o755); err != nil {
		return container{}, reasonCreating, err
	}
	for _, mount := range c.Mounts {
		source, err := s.volume(ctx, mount.Name)
		if err != nil {
			return container{}, reasonCreating, err
		}
		ready.Volumes = append(ready.Volumes, bindMount{filepath.Join(source, mount.SubPath), mount.MountPath, mount.ReadOnly})
	}
	if err := os.WriteFile(s.messagePath(c), nil, 0o666); err != nil {
		return container{}, reasonCreating, err
	}
	_ = os.Chmod(s.messagePath(c), 0o666) // override the umask
	ready.Volumes = append(ready.Volumes, bindMount{s.messagePath(c), cmp.Or(c.TerminationMessagePath, "/dev/termination-log"), false},
		bindMount{s.kubelet.hosts(), "/etc/hosts", true})
	environment, err := s.environment(ctx, c, image)
	if err != nil {
		return container{}, reasonConfigError, err
	}
	expand := func(text string) string {
		return variableRef.ReplaceAllStringFunc(text, func(found string) string {
			if value, ok := environment[found[2:len(found)-1]]; ok {
				return value
			}
			return found
		})
	}
	for _, name := range slices.Sorted(maps.Keys(environment)) {
		ready.Environment = append(ready.Environment, name+"="+expand(environment[name]))
	}
	command := c.Command
	if len(command) == 0 {
		command = image.Entrypoint
	}
	for _, part := range slices.Concat(command, c.Arguments) {
		ready.Command = append(ready.Command, expand(part))
	}
	if len(ready.Command) == 0 {
		return container{}, reasonConfigError, errors.New("no command specified")
	}
	return ready, "", nil
}

// variableRef matches a $(NAME) reference in a command or variable.
var variableRef = regexp.MustCompile(`\$\([A-Za-z_][A-Za-z0-9_]*\)`)

// lastSet returns the last non-nil choice, or fallback if there is none.
func lastSet[T any](fallback T, choices ...*T) T {
	for _, choice := range choices {
		if choice != nil {
			fallback = *choice
		}
	}
	return fallback
}

func (s *sandbox) messagePath(c Container) string { return filepath.Join(s.dir, c.Name+".message") }

func (s *sandbox) environment(ctx context.Context, c Container, image Image) (map[string]string, error) {
	environment := map[string]string{"KUBERNETES_SERVICE_HOST": gateway, "KUBERNETES_SERVICE_PORT": "6443", "HOSTNAME": s.pod.Metadata.Name}
	for _, variable := range image.Environment {
		name, value, _ := strings.Cut(variable, "=")
		environment[name] = value
	}
	for _, from := range c.EnvFrom {
		for resource, ref := range map[string]*KeyRef{"secrets": from.SecretRef, "configmaps": from.ConfigMapRef} {
			if ref == nil {
				continue
			}
			values, err := s.values(ctx, resource, ref.Name, ref.Optional)
			if err != nil {
				return nil, err
			}
			maps.Copy(environment, values)
		}
	}
	for _, variable := range c.Env {
		value := variable.Value
		for resource, ref := range map[string]*KeyRef{"secrets": variable.ValueFrom.SecretKeyRef, "configmaps": variable.ValueFrom.ConfigMapKeyRef} {
			if ref == nil {
				continue
			}
			values, err := s.values(ctx, resource, ref.Name, ref.Optional)
			if err != nil {
				return nil, err
			}
			found, ok := values[ref.Key]
			if !ok && !ref.Optional {
				return nil, fmt.Errorf("couldn't find key %s in %s %s", ref.Key, resource, ref.Name)
			}
			value = found
		}
		if variable.ValueFrom.FieldRef != nil {
			value = s.field(variable.ValueFrom.FieldRef.FieldPath)
		}
		environment[variable.Name] = value
	}
	return environment, nil
}

// field returns the value of a downward API field.
func (s *sandbox) field(path string) string {
	switch path {
	case "metadata.name":
		return s.pod.Metadata.Name
	case "metadata.namespace":
		return s.pod.Metadata.Namespace
	case "metadata.uid":
		return s.pod.Metadata.UID
	case "spec.nodeName":
		return s.pod.Spec.NodeName
	case "spec.serviceAccountName":
		return s.pod.Spec.ServiceAccountName
	case "status.podIP":
		return s.address
	case "status.hostIP":
		return gateway
	}
	if name, ok := strings.CutPrefix(path, "metadata.labels['"); ok {
		return s.pod.Metadata.Labels[strings.TrimSuffix(name, "']")]
	}
	if name, ok := strings.CutPrefix(path, "metadata.annotations['"); ok {
		return s.pod.Metadata.Annotations[strings.TrimSuffix(name, "']")]
	}
	return "the fake kubelet does not support " + path
}

// values reads a Secret or ConfigMap.
func (s *sandbox) values(ctx context.Context, resource, name string, optional bool) (map[string]string, error) {
	path := "/api/v1/namespaces/" + s.pod.Metadata.Namespace + "/" + resource + "/" + name
	values := make(map[string]string)
	var err error
	if resource == "secrets" {
		var object struct{ Data map[string][]byte }
		err = s.kubelet.client.Get(ctx, path, nil, &object)
		for name, value := range object.Data {
			values[name] = string(value)
		}
	} else {
		var object struct{ Data map[string]string }
		err = s.kubelet.client.Get(ctx, path, nil, &object)
		maps.Copy(values, object.Data)
	}
	if optional && apiserver.HasStatus(err, http.StatusNotFound) {
		return nil, nil
	}
	return values, err
}

// volume prepares a volume and returns its host directory.
func (s *sandbox) volume(ctx context.Context, name string) (string, error) {
	i := slices.IndexFunc(s.pod.Spec.Volumes, func(v Volume) bool { return v.Name == name })
	if i < 0 {
		return "", fmt.Errorf("there is no volume %s", name)
	}
	v := s.pod.Spec.Volumes[i]
	dir := filepath.Join(s.dir, "volumes", name)
	if v.Claim != nil {
		dir = s.kubelet.claimDir(s.pod.Metadata.Namespace, v.Claim.ClaimName)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	write := func(values map[string]string, source *VolumeSource) error {
		for key, value := range values {
			path := key
			if source != nil && len(source.Items) > 0 {
				path = ""
				for _, item := range source.Items {
					if item.Key == key {
						path = item.Path
					}
				}
			}
			if path == "" {
				continue
			}
			if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, path)), 0o755); err != nil {
				return err
			}
			if err := os.WriteFile(filepath.Join(dir, path), []byte(value), 0o644); err != nil {
				return err
			}
		}
		return nil
	}
	writeObject := func(resource, name string, source *VolumeSource) error {
		if source == nil {
			return nil
		}
		values, err := s.values(ctx, resource, name, source.Optional)
		if err != nil {
			return err
		}
		return write(values, source)
	}
	switch {
	case v.EmptyDir != nil:
		return dir, os.Chmod(dir, 0o777)
	case v.Claim != nil:
		group := s.pod.Spec.SecurityContext.FSGroup
		if group == nil {
			return dir, nil
		}
		return dir, errors.Join(os.Chown(dir, -1, *group), os.Chmod(dir, 0o775|os.ModeSetgid))
	case v.Secret != nil:
		return dir, writeObject("secrets", v.Secret.SecretName, v.Secret)
	case v.ConfigMap != nil:
		return dir, writeObject("configmaps", v.ConfigMap.Name, v.ConfigMap)
	case v.Projected == nil:
		return "", fmt.Errorf("the fake kubelet does not support the type of volume %s", name)
	}
	for _, source := range v.Projected.Sources {
		if source.Secret != nil {
			if err := writeObject("secrets", source.Secret.Name, source.Secret); err != nil {
				return "", err
			}
		}
		if source.ConfigMap != nil {
			if err := writeObject("configmaps", source.ConfigMap.Name, source.ConfigMap); err != nil {
				return "", err
			}
		}
		if source.DownwardAPI != nil {
			for _, item := range source.DownwardAPI.Items {
				if err := write(map[string]string{item.Path: s.field(item.FieldRef.FieldPath)}, nil); err != nil {
					return "", err
				}
			}
		}
		if source.ServiceAccountToken != nil {
			var response struct{ Status struct{ Token string } }
			path := "/api/v1/namespaces/" + s.pod.Metadata.Namespace + "/serviceaccounts/" + s.pod.Spec.ServiceAccountName + "/token"
			request := map[string]any{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": map[string]any{"expirationSeconds": 3600}}
			if err := s.kubelet.client.Create(ctx, path, request, &response); err != nil {
				return "", err
			}
			if err := write(map[string]string{source.ServiceAccountToken.Path: response.Status.Token}, nil); err != nil {
				return "", err
			}
		}
	}
	return dir, nil
}
