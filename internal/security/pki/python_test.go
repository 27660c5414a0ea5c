package pki_test

import (
	"crypto/tls"
	_ "embed"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/inputs"
)

//go:embed testdata/connect.py
var connectScript string

// The Python client verifies a cluster from the token alone, using only the standard library.
func TestPythonVerifiesClusterByToken(t *testing.T) {
	inputs.Declare(t, "testdata")
	ours, theirs := newAuthority(t, "ours"), newAuthority(t, "theirs")
	address := func(certificate *tls.Certificate) string {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = w.Write([]byte(r.Header.Get("Authorization"))) // The client prints the response.
		})}
		go func() { // exits on Close
			_ = server.Serve(tls.NewListener(listener, pki.Server(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil }, nil)))
		}()
		t.Cleanup(func() { _ = server.Close() })
		return listener.Addr().String()
	}
	token := pki.NewToken(ours.Digest()).String()
	interpreter, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("SKIPPED: no Python here")
	}
	command := exec.Command(interpreter, "-c", connectScript, token,
		"coordinator", address(issueCert(t, ours, pki.Coordinator, "c1", time.Now())), "gateway", address(crossSignedCert(t, ours, theirs)),
		"coordinator", address(issueCert(t, ours, pki.Node, "c1", time.Now())), "coordinator", address(issueCert(t, theirs, pki.Coordinator, "c1", time.Now())))
	command.Env = []string{"PYTHONPATH=../../../python", "PYTHONDONTWRITEBYTECODE=1"}
	output, err := command.CombinedOutput()
	lines := strings.Split(strings.TrimSpace(string(output)), "\n")
	if err != nil || len(lines) != 4 || lines[0] != "Bearer "+token || lines[1] != lines[0] ||
		!strings.Contains(lines[2], "not a coordinator certificate") || !strings.Contains(lines[3], "different cluster") {
		t.Errorf("%v:\n%s", err, output)
	}
}
