package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
)

// TestCanaryPromotionAndRollback shifts traffic to a new version in steps until it is promoted, and then rolls it back.
// No request may fail.
func TestCanaryPromotionAndRollback(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	var versions []uint64
	var endpoint string
	for _, epochs := range []string{"epochs=12", "epochs=13"} {
		record := c.mustSucceed(t, filepath.Join("..", "..", "examples", "digits", "digits.yaml"), "-p", epochs)
		var exported struct{ Version uint64 }
		record.step(t, "export").output(t, "model", &exported)
		record.step(t, "deploy").output(t, "endpoint", &endpoint)
		versions = append(versions, exported.Version)
	}
	must := func(arguments ...string) string {
		t.Helper()
		r := c.weir(t, arguments...)
		if r.code != 0 {
			t.Fatalf("weir %v exited with code %d:\n%s%s", arguments, r.code, r.stdout, r.stderr)
		}
		return r.stdout
	}
	predict := func() string {
		t.Helper()
		code, body, err := infer(endpoint, "tried", 64)
		if err != nil || code != http.StatusOK {
			t.Fatalf("a request failed: %d %s, %v", code, body, err)
		}
		return body
	}
	old, candidate := fmt.Sprintf(`"model_version":"%d"`, versions[0]), fmt.Sprintf(`"model_version":"%d"`, versions[1])

	must("deploy", fmt.Sprintf("digits@%d", versions[0]), "--name", "tried")
	if body := predict(); !strings.Contains(body, old) {
		t.Fatalf("the response is not from the old version: %s", body)
	}
	must("deploy", fmt.Sprintf("digits@%d", versions[1]), "--name", "tried", "--canary={steps: [0.3, 0.6], pause: 1s, requests: 5, slower: 0}")
	seen := make(map[bool]int)
	for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(10 * time.Millisecond) {
		seen[strings.Contains(predict(), candidate)]++
		if (seen[true]+seen[false])%50 == 0 && strings.HasPrefix(must("deployment", "show", "tried"), fmt.Sprintf("tried is serving digits@%d.", versions[1])) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for the promotion: %s", must("deployment", "show", "tried"))
		}
	}
	if seen[true] == 0 || seen[false] == 0 {
		t.Errorf("the new version served %d requests and the old one %d, want both to serve some", seen[true], seen[false])
	}
	must("deployment", "rollback", "tried")
	if !strings.Contains(predict(), old) {
		t.Fatal("the old version is not served after the rollback")
	}
	must("deployment", "rm", "tried")
}
