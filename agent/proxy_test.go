package agent

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/proxy"
)

// startProxy returns the order of a task on an isolating engine, and the store that the task sees.
func startProxy(t *testing.T, store blob.Store, spec *weirv1.TaskSpec) (Order, blob.Store) {
	t.Helper()
	dir, err := os.MkdirTemp("", "proxy") // The path of t.TempDir can be too long for a socket.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "socket")
	r := &runner{
		cfg:       Config{Node: "n1", Storage: "s3://hidden-bucket", Environment: []string{"AWS_SECRET_ACCESS_KEY=hidden-key", "WEIR_TOKEN=hidden-secret"}},
		addresses: func() []string { return nil }, authority: func() string { return "" },
	}
	task, err := r.newEngineTask(spec, "engine/n1/", proxy.URL(socket))
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(task.Order, []byte("hidden")) || !bytes.Contains(task.ProxySettings, []byte("hidden-key")) || bytes.Contains(task.ProxySettings, []byte("hidden-secret")) {
		t.Fatalf("the task gets %s, and its proxy %s", task.Order, task.ProxySettings)
	}
	orders, err := ReadOrders(bytes.NewReader(task.Order))
	if err != nil {
		t.Fatal(err)
	}
	handler, err := NewProxy(t.Context(), orders[0][0], store, ProxySettings{Storage: "mem://"}, func(context.Context, *weirv1.TaskSpec, string) (*weirv1.TaskScope, error) {
		return &weirv1.TaskScope{Team: "a", Readable: []string{"models/own/"}, Writable: []string{"checkpoints/r/"}}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)
	client, _ := proxy.Open(orders[0][0].Settings.Storage)
	return orders[0][0], client
}

func TestProxyServesOnlyTheTasksKeys(t *testing.T) {
	t.Parallel()
	keys := strings.Fields(`checkpoints/r/a checkpoints/other/a points/r/a points/other/a models/own/a models/other/a logs/r/s/1/x/0/1/a logs/other/a
		engine/n1/r/s/1/x/0/1/a engine/n1/other/a requests/s/a requests/other/a raft/a audit/a runs/a results/a`)
	const own = " logs/r/s/1/x/0/1/a engine/n1/r/s/1/x/0/1/a"
	team := &weirv1.TaskScope{Team: "a"}
	for _, want := range []struct {
		role        weirv1.Role
		scope       *weirv1.TaskScope
		read, write string
	}{
		{weirv1.Role_ROLE_COMMAND, team, " checkpoints/r/a points/r/a" + own, " checkpoints/r/a points/r/a" + own},
		{weirv1.Role_ROLE_WORKER, team, " checkpoints/r/a models/own/a" + own, " checkpoints/r/a" + own},
		{weirv1.Role_ROLE_SERVE, team, " models/own/a" + own, own + " requests/s/a"},
		{weirv1.Role_ROLE_SERVE, nil, " checkpoints/r/a checkpoints/other/a models/own/a models/other/a" + own, own + " requests/s/a requests/other/a"},
	} {
		store := newMemStore(t)
		_, client := startProxy(t, store, &weirv1.TaskSpec{TaskId: "r/s/1/x/0/1", Role: want.role, Scope: want.scope})
		var read, write string
		for _, key := range keys {
			if err := store.Put(t.Context(), key, nil); err != nil {
				t.Fatal(err)
			}
			if _, err := client.Get(t.Context(), key, 1); !errors.Is(err, blob.ErrNotFound) {
				read += " " + key
			}
			if client.Put(t.Context(), key, nil) == nil {
				write += " " + key
			}
		}
		if read != want.read || write != want.write {
			t.Errorf("%v reads%s\nand writes%s", want.role, read, write)
		}
	}
}

func TestCommandRunsThroughItsProxy(t *testing.T) {
	t.Parallel()
	const id = "r/s/1/command/0/1"
	store, spec := newMemStore(t), commandTask(id, "sh", "-c", "echo hi")
	spec.Scope = &weirv1.TaskScope{Team: "a"}
	order, client := startProxy(t, store, spec)
	exit, err := RunOrders(t.Context(), []Order{order}, client, Allocation{
		Host: "127.0.0.1", Cache: t.TempDir(), Environment: []string{"PATH=" + os.Getenv("PATH")}, Logger: slog.New(slog.DiscardHandler),
	})
	if exit != nil || err != nil {
		t.Fatalf("exit %v, error %v", exit, err)
	}
	for _, prefix := range []string{"logs/" + id, "engine/n1/" + id} {
		if stored, err := store.List(t.Context(), prefix); len(stored) != 1 {
			t.Errorf("%s has %v: %v", prefix, stored, err)
		}
	}
}
