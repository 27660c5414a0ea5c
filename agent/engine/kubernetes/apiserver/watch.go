package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

const (
	// pageSize is the number of objects per list request.
	pageSize = 500
	// watchTimeout is how long the server keeps one watch open. The next watch resumes where it ended.
	watchTimeout = 5 * time.Minute
	// debounceDelay coalesces changes, so that a thousand changed pods do not cause a thousand updates.
	debounceDelay = 50 * time.Millisecond
)

// ListAndWatch keeps a list of objects current until ctx is canceled, and reconnects after errors. It calls update with
// the objects by uid, after the first list and after changes. update must not modify the map.
func ListAndWatch[T any](ctx context.Context, c *Client, path string, query url.Values, logger *slog.Logger, update func(map[string]T)) {
	w := &watcher[T]{client: c, path: path, query: query, changed: make(chan struct{}, 1)}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { w.run(ctx, logger) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.changed:
		}
		update(w.snapshot())
		if !wait.Sleep(ctx, debounceDelay) {
			return
		}
	}
}

type watcher[T any] struct {
	client  *Client
	path    string
	query   url.Values
	changed chan struct{} // signaled when there is an unreported change

	mu      sync.Mutex // guards objects
	objects map[string]T
}

func (w *watcher[T]) snapshot() map[string]T {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.objects)
}

// update modifies the objects under the lock and signals the change.
func (w *watcher[T]) update(modify func()) {
	w.mu.Lock()
	modify()
	w.mu.Unlock()
	wait.Notify(w.changed)
}

// run lists and watches in a loop until ctx is canceled.
func (w *watcher[T]) run(ctx context.Context, logger *slog.Logger) {
	retry := backoff.Exponential{Initial: 100 * time.Millisecond, Max: 10 * time.Second}
	version, failures := "", 0
	for ctx.Err() == nil {
		var err error
		if version == "" {
			version, err = w.list(ctx)
		}
		if err == nil {
			version, err = w.watch(ctx, version)
		}
		failures++
		if err == nil {
			failures = 0
		} else if ctx.Err() == nil && failures == 1 {
			logger.Warn("cannot list or watch Kubernetes objects", "path", w.path, "error", err)
		}
		wait.Sleep(ctx, retry.Delay(failures)) // wait after a success too: a starting server may close each watch immediately
	}
}

// metadata has the fields that all objects and lists share.
type metadata struct {
	Metadata struct {
		UID      string `json:"uid"`
		Version  string `json:"resourceVersion"`
		Continue string `json:"continue"`
	} `json:"metadata"`
}

// list reads all objects, and returns the resource version from which to watch.
func (w *watcher[T]) list(ctx context.Context) (version string, err error) {
	objects := make(map[string]T)
	query := make(url.Values)
	maps.Copy(query, w.query)
	query.Set("limit", strconv.Itoa(pageSize))
	for {
		var page struct {
			metadata
			Items []json.RawMessage `json:"items"`
		}
		if err := w.client.Get(ctx, w.path, query, &page); err != nil {
			return "", err
		}
		for _, item := range page.Items {
			meta, object, err := decode[T](item)
			if err != nil {
				return "", err
			}
			objects[meta.Metadata.UID] = object
		}
		if page.Metadata.Continue == "" {
			w.update(func() { w.objects = objects })
			return page.Metadata.Version, nil
		}
		query.Set("continue", page.Metadata.Continue)
	}
}

func decode[T any](encoded json.RawMessage) (meta metadata, object T, err error) {
	if err = json.Unmarshal(encoded, &meta); err == nil {
		err = json.Unmarshal(encoded, &object)
	}
	if err != nil {
		err = fmt.Errorf("decode a Kubernetes object: %w", err)
	}
	return meta, object, err
}

// watch applies events until the server closes the watch. It returns the resource version from which to resume, or ""
// if the objects must be listed again.
func (w *watcher[T]) watch(ctx context.Context, version string) (next string, err error) {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout+requestTimeout)
	defer cancel()
	query := make(url.Values)
	maps.Copy(query, w.query)
	query.Set("watch", "true")
	query.Set("allowWatchBookmarks", "true")
	query.Set("resourceVersion", version)
	query.Set("timeoutSeconds", strconv.Itoa(int(watchTimeout/time.Second)))
	response, err := w.client.send(ctx, http.MethodGet, w.path, query, "", nil)
	if HasStatus(err, http.StatusGone) {
		return "", nil
	}
	if err != nil {
		return version, err
	}
	defer response.Body.Close()
	events := json.NewDecoder(response.Body)
	for {
		var event struct {
			Type   string          `json:"type"`
			Object json.RawMessage `json:"object"`
		}
		if err := events.Decode(&event); errors.Is(err, io.EOF) {
			return version, nil
		} else if err != nil {
			return version, fmt.Errorf("watch %s: %w", w.path, err)
		}
		if event.Type == "ERROR" {
			statusErr := new(StatusError)
			if err := json.Unmarshal(event.Object, statusErr); err != nil || statusErr.Code != http.StatusGone {
				return "", fmt.Errorf("watch %s: %s", w.path, event.Object)
			}
			return "", nil
		}
		meta, object, err := decode[T](event.Object)
		if err != nil {
			return version, err
		}
		version = meta.Metadata.Version
		switch event.Type {
		case "ADDED", "MODIFIED":
			w.update(func() { w.objects[meta.Metadata.UID] = object })
		case "DELETED":
			w.update(func() { delete(w.objects, meta.Metadata.UID) })
		}
	}
}
