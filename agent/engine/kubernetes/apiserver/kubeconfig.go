package apiserver

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
)

// serviceAccountDir is where Kubernetes mounts a pod's service account credentials.
const serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// kubeconfig is kubectl's configuration file.
type kubeconfig struct {
	Current  string                        `yaml:"current-context"`
	Contexts []namedEntry[contextSettings] `yaml:"contexts"`
	Clusters []namedEntry[clusterSettings] `yaml:"clusters"`
	Users    []namedEntry[userSettings]    `yaml:"users"`
}

type namedEntry[T any] struct {
	Name    string `yaml:"name"`
	Context T      `yaml:"context"`
	Cluster T      `yaml:"cluster"`
	User    T      `yaml:"user"`
}

type contextSettings struct {
	Cluster   string `yaml:"cluster"`
	User      string `yaml:"user"`
	Namespace string `yaml:"namespace"`
}

type clusterSettings struct {
	Server        string `yaml:"server"`
	Authority     string `yaml:"certificate-authority"`
	AuthorityData string `yaml:"certificate-authority-data"`
	ServerName    string `yaml:"tls-server-name"`
	Insecure      bool   `yaml:"insecure-skip-tls-verify"`
	Proxy         string `yaml:"proxy-url"`
}

// Open returns a client that is configured from the first of these that is available: the file at path, the files in
// KUBECONFIG, the pod's service account, and ~/.kube/config. context selects a kubeconfig context; if it is empty, the
// current one is used.
func Open(path, context string) (*Client, error) {
	paths := filepath.SplitList(cmp.Or(path, os.Getenv("KUBECONFIG")))
	if len(paths) == 0 {
		if _, err := os.Stat(serviceAccountDir + "/token"); err == nil && context == "" {
			return inPod()
		}
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, fmt.Errorf("load the Kubernetes configuration: not in a pod with a service account, and KUBECONFIG is not set: %w", err)
		}
		paths = []string{filepath.Join(home, ".kube", "config")}
	}
	var config kubeconfig
	found := false
	for _, path := range paths {
		err := config.add(path)
		if err != nil && (!errors.Is(err, fs.ErrNotExist) || len(paths) == 1) {
			return nil, fmt.Errorf("load the Kubernetes configuration: %w", err)
		}
		found = found || err == nil
	}
	if !found {
		return nil, fmt.Errorf("load the Kubernetes configuration: no file found at %s", strings.Join(paths, ", "))
	}
	return config.open(context)
}

// add merges a file into k. Entries from earlier files take precedence.
func (k *kubeconfig) add(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var other kubeconfig
	if err := yaml.Unmarshal(content, &other); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	dir := filepath.Dir(path)
	for i := range other.Clusters {
		resolvePaths(dir, &other.Clusters[i].Cluster.Authority)
	}
	for i := range other.Users {
		user := &other.Users[i].User
		resolvePaths(dir, &user.Certificate, &user.Key, &user.TokenFile)
		if user.Plugin != nil && strings.Contains(user.Plugin.Command, "/") {
			resolvePaths(dir, &user.Plugin.Command)
		}
	}
	k.Current = cmp.Or(k.Current, other.Current)
	k.Contexts = append(k.Contexts, other.Contexts...)
	k.Clusters = append(k.Clusters, other.Clusters...)
	k.Users = append(k.Users, other.Users...)
	return nil
}

// resolvePaths resolves relative paths against dir, the directory of the kubeconfig.
func resolvePaths(dir string, paths ...*string) {
	for _, path := range paths {
		if *path != "" && !filepath.IsAbs(*path) {
			*path = filepath.Join(dir, *path)
		}
	}
}

func find[T any](list []namedEntry[T], name string) (namedEntry[T], bool) {
	for _, item := range list {
		if item.Name == name {
			return item, true
		}
	}
	return namedEntry[T]{}, false
}

func (k *kubeconfig) open(context string) (*Client, error) {
	context = cmp.Or(context, k.Current)
	selected, ok := find(k.Contexts, context)
	if !ok {
		return nil, fmt.Errorf("the kubeconfig has no context %q", context)
	}
	cluster, ok := find(k.Clusters, selected.Context.Cluster)
	if !ok {
		return nil, fmt.Errorf("the kubeconfig has no cluster %q (referenced by context %q)", selected.Context.Cluster, context)
	}
	user, ok := find(k.Users, selected.Context.User)
	if !ok && selected.Context.User != "" {
		return nil, fmt.Errorf("the kubeconfig has no user %q (referenced by context %q)", selected.Context.User, context)
	}
	return newClient(cluster.Cluster, user.User, cmp.Or(selected.Context.Namespace, "default"))
}

// inPod returns a client that uses the service account of the pod in which this program runs.
func inPod() (*Client, error) {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	port := os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("load the Kubernetes configuration: this pod has a service account, " +
			"but KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set")
	}
	namespace, err := os.ReadFile(serviceAccountDir + "/namespace")
	if err != nil {
		return nil, fmt.Errorf("find the namespace of this pod: %w", err)
	}
	return newClient(clusterSettings{Server: "https://" + net.JoinHostPort(host, port), Authority: serviceAccountDir + "/ca.crt"},
		userSettings{TokenFile: serviceAccountDir + "/token"}, strings.TrimSpace(string(namespace)))
}

func newClient(cluster clusterSettings, settings userSettings, namespace string) (*Client, error) {
	server, err := url.Parse(cluster.Server)
	if err != nil || server.Host == "" {
		return nil, fmt.Errorf("the kubeconfig's server %q is not a URL such as https://10.0.0.1:6443", cluster.Server)
	}
	user, err := settings.credentials()
	if err != nil {
		return nil, err
	}
	tlsConfig := &tls.Config{
		MinVersion: tls.VersionTLS12, ServerName: cluster.ServerName, InsecureSkipVerify: cluster.Insecure, GetClientCertificate: user.certificate,
	}
	authority, err := inlineOrFile(cluster.AuthorityData, cluster.Authority)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's certificate authority: %w", err)
	}
	if len(authority) > 0 {
		tlsConfig.RootCAs = x509.NewCertPool()
		if !tlsConfig.RootCAs.AppendCertsFromPEM(authority) {
			return nil, errors.New("the kubeconfig's certificate authority contains no certificate")
		}
	}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig, ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second,
		DialContext: (&net.Dialer{Timeout: 10 * time.Second, KeepAlive: 15 * time.Second}).DialContext, IdleConnTimeout: 90 * time.Second,
		// A watch can be idle for long, so only pings detect a dead connection.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 15 * time.Second, PingTimeout: 15 * time.Second},
	}
	if cluster.Proxy != "" {
		proxy, err := url.Parse(cluster.Proxy)
		if err != nil {
			return nil, fmt.Errorf("invalid proxy-url in the kubeconfig: %w", err)
		}
		transport.Proxy = http.ProxyURL(proxy)
	}
	return &Client{Namespace: namespace, server: strings.TrimSuffix(server.String(), "/"), http: &http.Client{Transport: transport}, user: user}, nil
}
