package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/test/python"
)

const (
	serviceName = "predictions.weir.test"
	serviceURL  = "https://" + serviceName + ":8443"
)

// podCluster is a coordinator whose agents run as on Kubernetes: as PID 1, and with a new address and an empty
// directory at each start.
type podCluster struct {
	cluster
	address, storage, port string
	// bySecret and byToken are the two ways in which an agent authenticates, as environment variables.
	bySecret, byToken string
	authority         *pki.Authority
	numPods           int
}

// pod is an agent in its own PID namespace.
type pod struct {
	*exec.Cmd
	gateway string // host:port
}

// inContainer returns a command that runs a program as PID 1. As in a pod, it cannot create cgroups.
func inContainer(arguments ...string) *exec.Cmd {
	const script = `mount -t proc proc /proc && mount -t tmpfs -o ro none /sys/fs/cgroup && exec "$@"`
	command := exec.Command("sh", append([]string{"-c", script, "sh"}, arguments...)...)
	command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return command
}

func startPodCluster(t *testing.T) *podCluster {
	if output, err := inContainer("true").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: cannot create a PID namespace: %v %s", err, output)
	}
	ports, dir := freePorts(t, 3), t.TempDir()
	c := &podCluster{address: ports[0], storage: "file://" + filepath.Join(dir, "storage"), bySecret: "WEIR_TOKEN=" + planeToken}
	_, c.port, _ = net.SplitHostPort(ports[2])
	c.cluster = cluster{binary: weirBinary(t), directory: dir, environment: baseEnvironment(dir, c.bySecret, "WEIR_ADDR="+c.address)}
	coordinator := exec.Command(c.binary, "coordinator", "--id", "c1", "--peers", "c1="+ports[0]+"/"+ports[1], "--hostnames", "api.weir.test",
		"--dir", filepath.Join(dir, "c1"), "--storage", c.storage, "--metrics-listen", "")
	coordinator.Env, coordinator.SysProcAttr = c.environment, exitWithParent()
	startUntilCleanup(t, coordinator)
	client, err := control.New(control.Config{Addresses: []string{c.address}, Token: planeToken})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	awaitSuccess(t, func() error {
		response, err := client.Control().CreateJoinToken(t.Context(), &weirv1.CreateJoinTokenRequest{})
		c.byToken = "WEIR_JOIN=" + response.GetToken() + "@" + c.address
		return err
	})
	if c.authority, err = pki.NewAuthority(planeToken); err != nil {
		t.Fatal(err)
	}
	return c
}

func startUntilCleanup(t *testing.T, command *exec.Cmd) {
	command.Stderr = t.Output()
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = command.Process.Kill() // It may have exited already.
		_ = command.Wait()         // The error only reports the kill.
	})
}

func (c *podCluster) newPod(t *testing.T, name, credential string, flags ...string) *pod {
	c.numPods++
	host, home := fmt.Sprintf("127.0.0.%d", 1+c.numPods), t.TempDir()
	agent := inContainer(append([]string{
		c.binary, "agent", "--name", name, "--host", host, "--coordinators", c.address, "--storage", c.storage, "--serve-port", c.port,
		"--dir", filepath.Join(home, "tasks"), "--task-ports", "0", "--user-ids", "none", "--metrics-listen", "",
	}, flags...)...)
	agent.Env = baseEnvironment(home, credential)
	return &pod{agent, net.JoinHostPort(host, c.port)}
}

// startPod starts an agent with serviceURL, and waits until its readiness probe passes.
func (c *podCluster) startPod(t *testing.T, name, credential string, flags ...string) *pod {
	p := c.newPod(t, name, credential, append(flags, "--serve-url", serviceURL)...)
	startUntilCleanup(t, p.Cmd)
	awaitSuccess(t, func() error { return p.probe(serviceName, c.authority) })
	return p
}

// dial connects to the gateway as a client that verifies a host name against a CA.
func (p *pod) dial(ctx context.Context, name string, authority *pki.Authority) (net.Conn, error) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority.PEM())
	return (&tls.Dialer{Config: &tls.Config{ServerName: name, RootCAs: roots}}).DialContext(ctx, "tcp", p.gateway)
}

var errNotReady = errors.New("the gateway is not ready")

func (p *pod) probe(name string, authority *pki.Authority) error {
	client := http.Client{Timeout: hang.Timeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return p.dial(ctx, name, authority) },
	}}
	response, err := client.Get("http://" + name + "/v2/health/ready")
	if err != nil {
		return err
	}
	response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errNotReady
	}
	return nil
}

// The deployment has one replica, which is on each of the two nodes when that node stops.
func TestRollingRestartOfContainersFailsNoRequest(t *testing.T) {
	t.Parallel()
	c := startPodCluster(t)
	names, credentials := []string{"serving-0", "serving-1"}, []string{c.bySecret, c.byToken}
	pods := []*pod{c.startPod(t, names[0], credentials[0])}
	if endpoint, _ := c.deploy(t, 1); endpoint != serviceURL {
		t.Errorf("the deploy step's endpoint is %s", endpoint)
	}
	for _, command := range [][]string{{"deployment", "ls"}, {"deployment", "show", "served"}, {"model", "show", "served"}} {
		if r := c.weir(t, command...); !strings.Contains(r.stdout, serviceURL) {
			t.Errorf("weir %v does not print %s: %+v", command, serviceURL, r)
		}
	}
	pods = append(pods, c.startPod(t, names[1], credentials[1]))

	var service atomic.Pointer[[]*pod] // the pods that get new connections
	setService := func(members ...*pod) { members = slices.Clone(members); service.Store(&members) }
	setService(pods...)
	l := (&load{address: serviceName, dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		members := *service.Load()
		return members[rand.IntN(len(members))].dial(ctx, serviceName, c.authority)
	}}).start(t, 4)
	for i, p := range pods {
		l.awaitResponses(t, 100)
		if err := p.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		awaitSuccess(t, func() error {
			if err := p.probe(serviceName, c.authority); err == nil {
				return errors.New("the stopping gateway is still ready")
			} else if !errors.Is(err, errNotReady) {
				t.Errorf("the gateway stopped while it was in the Service: %v", err)
			}
			return nil
		})
		time.Sleep(time.Second) // Kubernetes is slow to update the Service.
		setService(pods[1-i])
		if err := p.Wait(); err != nil {
			t.Errorf("the agent of %s: %v", names[i], err)
		}
		pods[i] = c.startPod(t, names[i], credentials[i])
		setService(pods...)
	}
	l.awaitResponses(t, 100)
	l.stop()
	l.report(t, len(pods))
}

func TestGatewayCertificates(t *testing.T) {
	t.Parallel()
	c := startPodCluster(t)
	const publicName = "predict.example.test"
	certificate, key := filepath.Join(c.directory, "tls.crt"), filepath.Join(c.directory, "tls.key")
	issuePublic := func(secret string) *pki.Authority {
		authority, err := pki.NewAuthority(secret)
		if err != nil {
			t.Fatal(err)
		}
		pair, err := authority.IssueWithKey(pki.Identity{Role: "web", Name: publicName}, []string{publicName}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		encoded, err := pki.Encode(pair)
		leaf := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]})
		if err := errors.Join(err, os.WriteFile(certificate, leaf, 0o600), os.WriteFile(key, encoded, 0o600)); err != nil {
			t.Fatal(err)
		}
		return authority
	}
	check := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	for i, credential := range []string{c.bySecret, c.byToken} {
		public := issuePublic("first")
		p := c.startPod(t, fmt.Sprint("n", i), credential, "--hostnames", "other.weir.test,192.0.2.7", "--certificate", certificate, "--key", key)
		check("an added name", p.probe("other.weir.test", c.authority))
		check("an added address", p.probe("192.0.2.7", c.authority))
		check("the operator's certificate", p.probe(publicName, public))
		public = issuePublic("second")
		check("the renewed certificate", errors.Join(p.probe(publicName, public), os.WriteFile(key, nil, 0o600)))
		check("the previous certificate, while the key is unusable", p.probe(publicName, public))
		conn, err := pki.Dialer{
			Keys: pki.KeyringOf(planeToken), Roles: []pki.Role{pki.Node}, AlwaysTLS: true,
			Dial: func(context.Context, string) (net.Conn, error) { return net.Dial("tcp", p.gateway) },
		}.Connect(t.Context(), publicName+":8000")
		check("Weir's client at the name of the operator's certificate", err)
		if err == nil {
			conn.Close()
		}
	}

	named := c.startPod(t, "api.weir.test", c.byToken)
	if err := named.probe("api.weir.test", c.authority); !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("a node that is named like a coordinator, called by that name: %v", err)
	}
	for flag, want := range map[string]string{
		"--hostnames=API.weir.test":              "coordinator's name",
		"--serve-url=https://api.weir.test:8000": "coordinator's name",
		"--hostnames=*.weir.test":                "not a host name",
		"--serve-url=https://weir.test/predict":  "is invalid",
		"--key=" + key:                           "set both",
	} {
		p := c.newPod(t, fmt.Sprint("refused", c.numPods), c.byToken, flag)
		var output strings.Builder
		p.Stderr = &output
		if err := p.Start(); err != nil {
			t.Fatal(err)
		}
		timeout := time.AfterFunc(hang.Timeout, func() { _ = p.Process.Kill() })
		if err := p.Wait(); !timeout.Stop() || err == nil || !strings.Contains(output.String(), want) {
			t.Errorf("%s: got %v, want an error with %q:\n%s", flag, err, want, &output)
		}
	}
}

// Nothing listens at the node's address, as for a client outside the cluster's network.
func TestClientsFallBackToServeURL(t *testing.T) {
	t.Parallel()
	c := startPodCluster(t)
	serving, address := t.TempDir(), net.JoinHostPort("127.0.0.200", c.port)
	startUntilCleanup(t, c.newPod(t, "n1", c.bySecret, "--serve-url", "https://"+address, "--start-gateway=false", "--serving", serving).Cmd)
	gateway := &pod{inContainer(c.binary, "gateway", "--dir", serving, "--listen", address), address}
	gateway.Env = baseEnvironment(t.TempDir())
	startUntilCleanup(t, gateway.Cmd)
	awaitSuccess(t, func() error { return gateway.probe("127.0.0.200", c.authority) })
	c.deploy(t, 1)
	if r := c.weir(t, "predict", "served", strings.Repeat("0,", 63)+"0"); r.code != 0 {
		t.Errorf("weir predict: %+v", r)
	}
	var created struct{ Token string }
	r := c.weir(t, "token", "create", "--user", "ann", "--team", "default", "--role", "admin", "-o", "json")
	if err := json.Unmarshal([]byte(r.stdout), &created); err != nil {
		t.Fatalf("weir token create: %v: %+v", err, r)
	}
	const script = `import weir; print(weir.predict("served", {"features": [[0] * 64]}).version)`
	environment := baseEnvironment(t.TempDir(), "WEIR_ADDR="+c.address, "WEIR_TOKEN="+created.Token,
		"PYTHONPATH="+absPath(t, "..", "..", "python"), "PYTHONDONTWRITEBYTECODE=1")
	if r := run(t, python.System(t), environment, "-c", script); r.stdout != "1\n" {
		t.Errorf("Python: %+v", r)
	}
}
