package bench

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve"
	"github.com/weir-ml/weir/serve/front"
	"github.com/weir-ml/weir/serve/gateway"
)

func openFolder(ctx context.Context, folder string) (blob.Store, error) {
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, err
	}
	return blob.Open(ctx, blob.DirectoryURL(folder))
}

// answering has the processes of Serving. Each answers on a listener until ctx ends.
var answering = map[string]func(ctx context.Context, listener net.Listener, folder string) error{
	"hello": func(ctx context.Context, listener net.Listener, _ string) error {
		answer := bytes.Repeat([]byte("a"), answerBytes)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body) // Whoever has gone needs no answer.
			w.Header().Set("Content-Type", "application/octet-stream")
			_, _ = w.Write(answer)
		})}
		defer context.AfterFunc(ctx, func() { _ = server.Close() })()
		_ = server.Serve(listener) // It ends with ctx.
		return nil
	},
	"empty": func(ctx context.Context, listener net.Listener, _ string) error {
		door := front.New(front.Config{Handler: nothing{bytes.Repeat([]byte("a"), answerBytes)}, Logger: slog.New(slog.DiscardHandler), Frames: true})
		defer context.AfterFunc(ctx, func() { _ = door.Shutdown(ctx) })()
		return door.Serve(listener)
	},
	"models": func(ctx context.Context, listener net.Listener, folder string) error {
		store, err := openFolder(ctx, filepath.Join(folder, "store"))
		if err != nil {
			return err
		}
		orders := make(chan *weirv1.TaskOrder, 1)
		orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Deployment{Deployment: &weirv1.Deployment{
			Name: "fashion", Model: "fashion", Version: 1, Prefix: "models/fashion/1",
		}}}
		return serve.Run(ctx, serve.Config{Listener: listener, Store: store, Logger: slog.New(slog.DiscardHandler)}, alone{orders})
	},
	"gateway": func(ctx context.Context, listener net.Listener, folder string) error {
		g, err := gateway.New(gateway.Config{Folder: folder, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		return g.Run(ctx, listener, func() error { return nil })
	},
}

// nothing answers without a model.
type nothing struct{ answer []byte }

func (n nothing) Answer(context.Context, *mux.Request) *mux.Answer {
	return &mux.Answer{Code: http.StatusOK, Header: mux.Header{ContentType: "application/octet-stream", JSONBytes: -1}, Body: n.answer}
}

// alone is the session of a process without coordinators.
type alone struct{ orders chan *weirv1.TaskOrder }

func (a alone) Orders() <-chan *weirv1.TaskOrder                { return a.orders }
func (alone) Deliver(context.Context, *weirv1.TaskReport) error { return nil }

// answerUntil is a process of Serving: it says where it answers, and ends when in does.
func answerUntil(ctx context.Context, kind, folder string, in io.Reader, out io.Writer) error {
	answer := answering[kind]
	if answer == nil {
		return fmt.Errorf("bench: unknown process %q", kind)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Fprintln(out, listener.Addr())
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // Reading cannot be interrupted, so this goroutine may stay until the process ends.
		defer cancel()
		_, _ = io.Copy(io.Discard, in)
	}()
	return answer(ctx, listener, folder)
}
