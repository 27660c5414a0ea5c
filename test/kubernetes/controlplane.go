package kubernetes

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
	"github.com/weir-ml/weir/internal/wait"
)

const adminToken = "admin"

// controllers lists the controllers that Weir's manifests need. The node controllers are omitted, because the nodes are
// fake.
const controllers = "deployment-controller,replicaset-controller,statefulset-controller,job-controller,garbage-collector-controller,namespace-controller," +
	"serviceaccount-controller,root-ca-certificate-publisher-controller,persistentvolume-binder-controller,disruption-controller,endpointslice-controller," +
	"resourcequota-controller"

// program is a running control plane component whose output goes to a log file.
type program struct {
	name string
	*exec.Cmd
	log string
}

func start(dir, name string, arguments ...string) (*program, error) {
	p := &program{name, exec.Command(filepath.Join(os.Getenv(programsVariable), "bin", name), arguments...), filepath.Join(dir, name+".log")}
	output, err := os.Create(p.log)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	p.Stdout, p.Stderr = output, output
	return p, p.Start()
}

// startAll starts the control plane and returns an admin client. The caller must call stop, even after an error.
func startAll(ctx context.Context, dir string) (client *apiserver.Client, stop func(), err error) {
	var programs []*program
	stop = func() {
		for _, p := range slices.Backward(programs) {
			_ = p.Process.Kill()
			_ = p.Wait() // it was killed
		}
		_ = unix.Unmount(filepath.Join(dir, "etcd"), 0) // otherwise unmounted when the test ends
	}
	client, err = launchAll(ctx, dir, func(name string, arguments ...string) (*program, error) {
		p, err := start(dir, name, arguments...)
		if err == nil {
			programs = append(programs, p)
		}
		return p, err
	})
	return client, stop, err
}

func launchAll(ctx context.Context, dir string, start func(string, ...string) (*program, error)) (*apiserver.Client, error) {
	if err := os.MkdirAll(filepath.Join(dir, "etcd"), 0o700); err != nil {
		return nil, err
	}
	if err := unix.Mount("tmpfs", filepath.Join(dir, "etcd"), "tmpfs", 0, ""); err != nil { // etcd fsyncs every write
		return nil, err
	}
	if err := writeKeys(dir); err != nil {
		return nil, err
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	if _, err := start("etcd", "--data-dir", file("etcd"), "--listen-client-urls", "http://127.0.0.1:2379", "--advertise-client-urls",
		"http://127.0.0.1:2379", "--listen-peer-urls", "http://127.0.0.1:2380", "--initial-advertise-peer-urls", "http://127.0.0.1:2380",
		"--initial-cluster", "default=http://127.0.0.1:2380"); err != nil {
		return nil, err
	}
	server, err := start("kube-apiserver", "--etcd-servers", "http://127.0.0.1:2379", "--secure-port", "6443", "--advertise-address", gateway,
		"--service-cluster-ip-range", "10.96.0.0/16", "--tls-cert-file", file("server.crt"), "--tls-private-key-file", file("server.key"),
		"--token-auth-file", file("tokens.csv"), "--authorization-mode", "RBAC", "--endpoint-reconciler-type", "none",
		"--service-account-issuer", "https://kubernetes.default.svc", "--service-account-key-file", file("accounts.key"),
		"--service-account-signing-key-file", file("accounts.key"), "--allow-privileged", "--v", "1")
	if err != nil {
		return nil, err
	}
	config := fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: "https://%s:6443", certificate-authority: ca.crt}}]
users: [{name: admin, user: {token: %s}}]
`, gateway, adminToken)
	if err := os.WriteFile(file("kubeconfig"), []byte(config), 0o600); err != nil {
		return nil, err
	}
	client, err := apiserver.Open(file("kubeconfig"), "")
	if err != nil {
		return nil, err
	}
	if err := retry(ctx, func() error { return client.Get(ctx, "/api/v1/namespaces/default", nil, nil) }); err != nil {
		log, _ := os.ReadFile(server.log)
		return nil, fmt.Errorf("the API server does not respond: %w\n%s", err, log)
	}
	if _, err := start("kube-controller-manager", "--kubeconfig", file("kubeconfig"), "--leader-elect=false", "--controllers", controllers,
		"--service-account-private-key-file", file("accounts.key"), "--root-ca-file", file("ca.crt"), "--secure-port", "0"); err != nil {
		return nil, err
	}
	_, err = start("kube-scheduler", "--kubeconfig", file("kubeconfig"), "--leader-elect=false", "--secure-port", "0")
	return client, err
}

// retry calls attempt until it succeeds or ctx is done.
func retry(ctx context.Context, attempt func() error) error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// writeKeys writes a CA, the API server's certificate, the service account signing key and the admin token.
func writeKeys(dir string) error {
	authorityKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	serverKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	serviceAccountKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	now := time.Now()
	authority := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	server := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "kube-apiserver"}, NotBefore: authority.NotBefore, NotAfter: authority.NotAfter,
		DNSNames: []string{"kubernetes.default.svc"}, IPAddresses: []net.IP{net.ParseIP("127.0.0.1"), net.ParseIP(gateway)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	authorityBytes, err := x509.CreateCertificate(rand.Reader, authority, authority, authorityKey.Public(), authorityKey)
	if err != nil {
		return err
	}
	serverBytes, err := x509.CreateCertificate(rand.Reader, server, authority, serverKey.Public(), authorityKey)
	if err != nil {
		return err
	}
	encodedKey, err := x509.MarshalECPrivateKey(serverKey)
	if err != nil {
		return err
	}
	for name, block := range map[string]*pem.Block{
		"ca.crt":       {Type: "CERTIFICATE", Bytes: authorityBytes},
		"server.crt":   {Type: "CERTIFICATE", Bytes: serverBytes},
		"server.key":   {Type: "EC PRIVATE KEY", Bytes: encodedKey},
		"accounts.key": {Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(serviceAccountKey)},
	} {
		var text bytes.Buffer
		if err := pem.Encode(&text, block); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), text.Bytes(), 0o600); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, "tokens.csv"), []byte(adminToken+`,admin,1,"system:masters"`+"\n"), 0o600)
}
