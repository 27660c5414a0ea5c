package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/activestate"
	"github.com/weir-ml/weir/test/internal/release"
)

// postJSON sends a request to a deployment, and repeats it until the gateway has the route.
func postJSON(t *testing.T, url, body string) {
	t.Helper()
	for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(100 * time.Millisecond) {
		response, err := http.Post(url, "application/json", strings.NewReader(body))
		if err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v, %v", url, response, err)
		}
	}
}

// With a new coordinator and the agent of the latest release, each kind of active state works. test/cluster has the other
// conditions.
func TestActiveStateWithEarlierAgents(t *testing.T) {
	soak.Only(t)
	old := buildRelease(t, release.Latest())
	for _, row := range activestate.Rows {
		t.Run(row.Name, func(t *testing.T) {
			t.Parallel()
			w := startWorld(t, "old-"+row.Name, old)
			if err := row.Start(w); err != nil {
				t.Fatal(err)
			}
			if row.Advance != nil {
				row.Advance(w)
			}
			if outcome := row.Finish(w); !strings.HasPrefix(outcome, row.Want) {
				t.Errorf("the outcome is %s, want %s", outcome, row.Want)
			}
		})
	}
}

// startWorld starts a coordinator of this build, and one agent of the given program.
func startWorld(t *testing.T, node, program string) *activestate.World {
	a := &planeAgents{startControlPlane(t, "local", []string{t.TempDir()}), make(map[string]*exec.Cmd)}
	a.start(node, program)
	t.Cleanup(func() { a.stop(node) })
	admin := a.client.Control()
	var token *weirv1.CreateTokenResponse
	for deadline := time.Now().Add(hang.Timeout); token == nil; time.Sleep(100 * time.Millisecond) {
		nodes, err := admin.ListNodes(t.Context(), &weirv1.ListNodesRequest{})
		if err == nil && len(nodes.Nodes) == 1 && nodes.Nodes[0].Connected {
			token, err = admin.CreateToken(t.Context(), &weirv1.CreateTokenRequest{Person: "ann", Team: "default", Right: weirv1.Right_RIGHT_OPERATOR})
		}
		if time.Now().After(deadline) {
			t.Fatalf("the agent has not joined: %v", err)
		}
	}
	member, err := control.New(control.Config{Addresses: a.addresses, Token: token.Token, Keys: pki.KeyringOf(planeToken)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { member.Close() })
	address := freePorts(t, 1)[0]
	return &activestate.World{
		T: t, API: member.Control(), Admin: admin, Output: `sh, -c, 'echo "$0" > "$WEIR_OUTPUTS"'`, Webhook: "http://" + address,
		Listen: func() {
			listener, err := net.Listen("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			receiver := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
			go receiver.Serve(listener) // exits when the server is closed
			t.Cleanup(func() { receiver.Close() })
		},
		Serve: func(d *weirv1.Deployment, id string, isClicked bool) {
			base := "http://" + d.Addresses[0] + "/v2/models/" + d.Name
			postJSON(t, base+"/predict", fmt.Sprintf(`{"id": %q, "records": [{"ad": "a1", "price": 3}]}`, id))
			if isClicked {
				postJSON(t, base+"/feedback", fmt.Sprintf(`{"id": %q, "values": {"click": 1}}`, id))
			}
		},
	}
}
