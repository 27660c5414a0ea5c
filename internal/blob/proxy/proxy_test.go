package proxy_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/proxy"
	"github.com/weir-ml/weir/internal/wait"
)

// newClient returns a client, and a function that starts its server.
func newClient(t *testing.T) (client *proxy.Client, serve func(blob.Store, *bucket.Policy)) {
	t.Helper()
	dir, err := os.MkdirTemp("", "proxy") // The path of t.TempDir can be too long for a socket.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "socket")
	client, _ = proxy.Open(proxy.URL(socket))
	return client, func(store blob.Store, buckets *bucket.Policy) {
		listener, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: proxy.Handler(store, buckets, 0)}}
		server.Start()
		t.Cleanup(server.Close)
	}
}

func openDirectory(t *testing.T) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), blob.DirectoryURL(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func largeContent() []byte {
	content := make([]byte, 17<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // It never fails.
	return content
}

func TestConformance(t *testing.T) {
	blobtest.Run(t, func(t *testing.T) blob.Store {
		client, serve := newClient(t)
		serve(openDirectory(t), nil)
		return client
	})
}

func TestLargeObjectsPassThrough(t *testing.T) {
	client, serve := newClient(t)
	serve(openDirectory(t), nil)
	content := largeContent()
	if err := client.Put(t.Context(), "large", content); err != nil {
		t.Fatal(err)
	}
	if got, err := client.Get(t.Context(), "large", 1<<30); err != nil || !bytes.Equal(got, content) {
		t.Errorf("read %d of %d bytes: %v", len(got), len(content), err)
	}
}

// gatheringStore holds the reads of "blocks/held" until enough of them are in flight.
type gatheringStore struct {
	blob.Store
	awaited  atomic.Int64
	gathered chan struct{}
}

func (s *gatheringStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	if key == "blocks/held" {
		if s.awaited.Add(-1) == 0 {
			close(s.gathered)
		}
		wait.Until(ctx, s.gathered, time.Time{})
	}
	return s.Store.Get(ctx, key, limit)
}

func TestSmallObjectsAreReadTogetherWhateverTheLimit(t *testing.T) {
	const reads, limit = 32, 1 << 30
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	store := &gatheringStore{Store: openDirectory(t), gathered: make(chan struct{})}
	store.awaited.Store(reads)
	client, serve := newClient(t)
	serve(store, nil)
	large := make([]byte, 3<<20)
	if err := errors.Join(store.Put(ctx, "blocks/first", nil), store.Put(ctx, "blocks/held", nil), store.Put(ctx, "blocks/large", large)); err != nil {
		t.Fatal(err)
	}
	for range reads {
		if _, err := client.Get(ctx, "blocks/first", limit); err != nil {
			t.Fatal(err)
		}
	}
	var group sync.WaitGroup
	for range reads {
		group.Go(func() { _, _ = client.Get(ctx, "blocks/held", limit) })
	}
	group.Wait()
	if ctx.Err() != nil {
		t.Fatalf("%d reads were never in flight together", reads)
	}
	if got, err := client.Get(ctx, "blocks/large", limit); err != nil || len(got) != len(large) {
		t.Errorf("read %d bytes of an unusually large object: %v", len(got), err)
	}
	if _, err := client.Get(ctx, "blocks/large", 2<<20); !errors.Is(err, blob.ErrTooLarge) {
		t.Errorf("a read beyond its limit: %v", err)
	}
}

func TestClientWaitsForTheServer(t *testing.T) {
	client, serve := newClient(t)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := client.Put(ctx, "a", []byte("a")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without a server: got %v, want the context's error", err)
	}
	done := make(chan error)
	go func() { done <- client.Put(t.Context(), "a", []byte("a")) }()
	serve(openDirectory(t), nil)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

type fullStore struct{ blob.Store }

func (fullStore) Put(context.Context, string, []byte) error {
	return fmt.Errorf("blob: %w", &fs.PathError{Op: "write", Path: "a", Err: syscall.ENOSPC})
}

func TestErrorsKeepTheirKind(t *testing.T) {
	client, serve := newClient(t)
	serve(fullStore{}, nil)
	err, want := client.Put(t.Context(), "a", nil), fullStore{}.Put(t.Context(), "a", nil)
	pathErr, ok := errors.AsType[*fs.PathError](err)
	if !ok || pathErr.Path != "a" || err.Error() != want.Error() || !errors.Is(err, syscall.ENOSPC) || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %#v, want %v", err, want)
	}
}

func TestBucketsAreReadUnderTheServersPolicy(t *testing.T) {
	content := largeContent()
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("list-type") {
			fmt.Fprint(w, "<ListBucketResult><Contents><Key>days/1.csv</Key><Size>1</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>")
			return
		}
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(content))
	}))
	defer s3.Close()
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	options := "?endpoint=" + s3.URL + "&use_path_style=true&region=test"
	client, serve := newClient(t)
	serve(nil, &bucket.Policy{Allowed: []string{"s3://data" + options}})
	ctx, remote, url := t.Context(), &bucket.Policy{Remote: client, AnyEndpoint: true}, "s3://data/days/1.csv"+options

	found, findErr := remote.Find(ctx, "s3://data/days/*.csv"+options)
	below, belowErr := remote.Below(ctx, "s3://data/days/"+options)
	if err := errors.Join(findErr, belowErr); err != nil || !slices.Equal(found, []string{url}) || !slices.Equal(below, found) {
		t.Errorf("found %q and %q: %v", found, below, err)
	}
	object, err := remote.OpenObject(ctx, url)
	if err != nil {
		t.Fatal(err)
	}
	defer object.Close()
	got := make([]byte, len(content))
	if n, err := object.ReadAt(got, 1); err != io.EOF || !bytes.Equal(got[:n], content[1:]) || object.ModTime().Unix() != 1e9 {
		t.Errorf("read %d of %d bytes, modified at %v: %v", n, len(content)-1, object.ModTime(), err)
	}
	forbidden := "s3://other/1.csv" + options
	_, openErr := remote.OpenObject(ctx, forbidden)
	if readErr := client.ReadObject(ctx, forbidden, got, 0); !errors.Is(openErr, fs.ErrPermission) || !errors.Is(readErr, fs.ErrPermission) {
		t.Errorf("a bucket that is not allowed: open %v, read %v", openErr, readErr)
	}
}

func TestDamageAtTheEndOfAStreamKeepsItsKind(t *testing.T) {
	dir := t.TempDir()
	store, err := blob.Open(t.Context(), blob.DirectoryURL(dir))
	if err != nil {
		t.Fatal(err)
	}
	client, serve := newClient(t)
	serve(store, nil)
	for _, size := range []int64{0, 10, 1 << 20} {
		err := errors.Join(client.Put(t.Context(), "key", make([]byte, size+1)), os.Truncate(filepath.Join(dir, "key"), size))
		if _, got := client.Get(t.Context(), "key", 1<<30); !errors.Is(got, blob.ErrDamaged) {
			t.Errorf("%d bytes: got %v (%v)", size, got, err)
		}
	}
}
