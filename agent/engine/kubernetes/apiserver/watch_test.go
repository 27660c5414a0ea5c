package apiserver

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

// newTestClient returns a client of an in-process server.
func newTestClient(t *testing.T, handler http.Handler, user string) *Client {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	path := filepath.Join(t.TempDir(), "config")
	config := fmt.Sprintf(`{current-context: a, contexts: [{name: a, context: {cluster: a, user: a}}], clusters: [{name: a, cluster: {server: "%s"}}], users: [{name: a, user: %s}]}`, server.URL, user)
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	client, err := Open(path, "")
	if err != nil {
		t.Fatal(err)
	}
	return client
}

type testObject struct {
	Metadata struct{ Name string }
}

func TestListAndWatchResumes(t *testing.T) {
	item := func(uid, version string) string {
		return fmt.Sprintf(`{"metadata": {"uid": %q, "name": "n%s", "resourceVersion": %q}}`, uid, uid, version)
	}
	var lists, watches atomic.Int32
	client := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("watch") == "" {
			switch lists.Add(1) {
			case 1: // two pages
				fmt.Fprintf(w, `{"metadata": {"resourceVersion": "5", "continue": "more"}, "items": [%s]}`, item("1", "1"))
			case 2:
				if r.URL.Query().Get("continue") != "more" {
					t.Errorf("the second page was requested with %s", r.URL)
				}
				fmt.Fprintf(w, `{"metadata": {"resourceVersion": "5"}, "items": [%s]}`, item("2", "2"))
			default: // the state after the events that the watch missed
				fmt.Fprintf(w, `{"metadata": {"resourceVersion": "9"}, "items": [%s, %s]}`, item("3", "7"), item("4", "8"))
			}
			return
		}
		version := r.URL.Query().Get("resourceVersion")
		switch watches.Add(1) {
		case 1:
			fmt.Fprintf(w, `{"type": "DELETED", "object": %s}{"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": "6"}}}`, item("1", "6"))
		case 2:
			if version != "6" {
				t.Errorf("the watch resumes from version %s", version)
			}
			fmt.Fprint(w, `{"type": "ERROR", "object": {"kind": "Status", "code": 410, "message": "too old resource version"}}`)
		default:
			if version != "9" {
				t.Errorf("the watch resumes from version %s", version)
			}
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	}), "{token: secret}")
	ctx, cancel := context.WithCancel(t.Context())
	ListAndWatch(ctx, client, "/api/v1/things", nil, slog.New(slog.DiscardHandler), func(things map[string]testObject) {
		if things["4"].Metadata.Name == "n4" && len(things) == 2 {
			cancel()
		}
	})
}

func TestCredentialsAreReloaded(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	write := func(content string) {
		if err := os.WriteFile(token, []byte(content+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	validToken := "first"
	client := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+validToken {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"kind": "Status", "message": "Unauthorized", "reason": "Unauthorized", "code": 401}`)
			return
		}
		fmt.Fprint(w, `{}`)
	}), "{tokenFile: "+token+"}")
	write(validToken)
	for _, validToken = range []string{"first", "second"} {
		write(validToken)
		if err := client.Get(t.Context(), "/", nil, nil); err != nil {
			t.Errorf("with the %s token: %v", validToken, err)
		}
	}
	write("stolen")
	validToken = "third"
	if err := client.Get(t.Context(), "/", nil, nil); !HasStatus(err, http.StatusUnauthorized) || err.Error() != "Unauthorized" {
		t.Errorf("Get with a wrong token: got %v, want 401", err)
	}
}

func TestExecPluginProvidesToken(t *testing.T) {
	program := filepath.Join(t.TempDir(), "plugin")
	response := `{"status": {"token": "from-'$KIND'"}}`
	if err := os.WriteFile(program, []byte("#!/bin/sh\ncase $KUBERNETES_EXEC_INFO in *ExecCredential*) echo '"+response+"';; esac\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	client := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(r.Header.Get("Authorization"))
	}), "{exec: {apiVersion: client.authentication.k8s.io/v1, command: "+program+", env: [{name: KIND, value: cloud}]}}")
	var got string
	if err := client.Get(t.Context(), "/", nil, &got); err != nil || got != "Bearer from-cloud" {
		t.Errorf("got %q, %v", got, err)
	}
}
