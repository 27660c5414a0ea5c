package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
)

// TestNightlyExample follows examples/nightly/README.md for three nights: the first release, a canary against the champion,
// and a rejection.
func TestNightlyExample(t *testing.T) {
	t.Parallel()
	notifications := make(chan string, 100)
	var delivered sync.Map // Delivery is at least once: a new leader may repeat a notification.
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // The sender has disconnected, and will retry.
		}
		if _, isDuplicate := delivered.LoadOrStore(r.Header.Get("Webhook-Id"), true); !isDuplicate {
			notifications <- string(body)
		}
	}))
	defer receiver.Close()
	c := newCluster(t)
	weir := func(arguments ...string) string {
		t.Helper()
		r := c.weir(t, arguments...)
		if r.code != 0 {
			t.Fatalf("weir %v: exit code %d\n%s%s", arguments, r.code, r.stdout, r.stderr)
		}
		return r.stdout
	}
	awaitNotification := func(event string) (body string) {
		t.Helper()
		select {
		case body = <-notifications:
		case <-time.After(hang.Timeout):
		}
		if !strings.Contains(body, fmt.Sprintf("%q", event)) {
			t.Fatalf("got the notification %q, want %s\n%s", body, event, weir("run", "ls"))
		}
		return body
	}
	// reachReview runs a night until it waits for approval, and returns the number of its run.
	reachReview := func(date string) string {
		t.Helper()
		weir("schedule", "trigger", "nightly", "--time", date+"T03:00:00+01:00")
		if body := awaitNotification("approval"); !strings.Contains(body, "Release the model of "+date) {
			t.Errorf("notification: %s", body)
		}
		var pending struct{ Approvals []struct{ Run uint64 } }
		if err := json.Unmarshal([]byte(weir("run", "approvals", "-o", "json")), &pending); err != nil || len(pending.Approvals) != 1 {
			t.Fatalf("pending approvals: %v, %v", pending, err)
		}
		return fmt.Sprint(pending.Approvals[0].Run)
	}
	wantChampion := func(version int) {
		t.Helper()
		var list []struct{ Aliases []string }
		if err := json.Unmarshal([]byte(weir("model", "ls", "-o", "json")), &list); err != nil || len(list) != version ||
			fmt.Sprint(list[version-1].Aliases) != "[champion]" {
			t.Fatalf("want %d versions, the last one champion: %v, %v", version, list, err)
		}
	}

	add := exec.CommandContext(t.Context(), c.binary, "notify", "add", "ml-team")
	add.Env, add.Stdin = c.environment, strings.NewReader(receiver.URL+"\n")
	if output, err := add.CombinedOutput(); err != nil {
		t.Fatalf("weir notify add: %v\n%s", err, output)
	}
	weir("schedule", "add", absPath(t, "..", "..", "examples", "nightly", "nightly.yaml"))
	weir("schedule", "pause", "nightly") // Otherwise it starts a fourth run if the test is running at 03:00 in Berlin.

	first := reachReview("2026-03-01")
	if shown := weir("run", "show", first); !strings.Contains(shown, "weir run approve "+first+" --step review") {
		t.Errorf("run show does not print the command:\n%s", shown)
	}
	weir("run", "approve", first, "--step", "review", "-m", "first release", "--watch")
	awaitNotification("success")
	wantChampion(1)

	weir("run", "approve", reachReview("2026-03-02"))
	for end := time.Now().Add(hang.Timeout); len(notifications) == 0 && time.Now().Before(end); {
		weir("predict", "returns", "80,2,95.5,shoes")
	}
	awaitNotification("success")
	wantChampion(2)

	weir("run", "reject", reachReview("2026-03-03"), "-m", "not before the sale")
	if body := awaitNotification("failure"); !strings.Contains(body, "not before the sale") {
		t.Errorf("notification: %s", body)
	}
	wantChampion(2)
}
