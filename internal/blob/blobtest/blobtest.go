// Package blobtest is the conformance test suite for blob.Store implementations. Start with Run.
package blobtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

// Run runs the conformance suite. Each call of open must return an empty store.
func Run(t *testing.T, open func(t *testing.T) blob.Store) {
	for _, c := range []struct {
		name string
		test func(*testing.T, blob.Store)
	}{
		{"objects round-trip", testRoundTrip},
		{"create does not overwrite", testCreate},
		{"check succeeds", testCheck},
		{"exactly one concurrent create wins", testConcurrentCreate},
		{"replacement is atomic", testAtomicReplace},
		{"get enforces the size limit", testLimit},
		{"stream reads what get returns", testStream},
		{"list sorts and filters by prefix", testList},
		{"walk visits what list returns", testWalk},
		{"walk allows deleting", testWalkAndDelete},
		{"stat finds one object", testStat},
		{"touch reports existence", testTouch},
		{"delete is idempotent", testDelete},
		{"many keys are deleted at once", testDeleteKeys},
		{"invalid keys are rejected", testInvalidKeys},
		{"a canceled context aborts writes", testCanceled},
	} {
		t.Run(c.name, func(t *testing.T) {
			store := open(t)
			defer func() {
				if err := store.Close(); err != nil {
					t.Error(err)
				}
			}()
			c.test(t, store)
		})
	}
}

func testRoundTrip(t *testing.T, store blob.Store) {
	ctx := t.Context()
	for key, content := range map[string][]byte{
		"empty":                              {},
		"a/b/c.json":                         []byte("{}"),
		"letters/A-z_0.9=":                   []byte("x"),
		strings.Repeat("long/", 100) + "key": []byte("y"),
	} {
		if err := store.Put(ctx, key, content); err != nil {
			t.Fatal(err)
		}
		expectContent(t, store, key, content)
		if err := store.PutUnsynced(ctx, key, []byte("newer")); err != nil {
			t.Fatal(err)
		}
		expectContent(t, store, key, []byte("newer"))
	}
	if _, err := store.Get(ctx, "absent/key", 1); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("Get of an absent key: %v, want ErrNotFound", err)
	}
	// A directory is not an object.
	if _, err := store.Get(ctx, "a/b", 1<<20); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("Get of a directory: %v, want ErrNotFound", err)
	}
}

func testStream(t *testing.T, store blob.Store) {
	ctx := t.Context()
	for _, size := range []int64{1, 9 << 20} { // Buckets stream a large object by range requests.
		content := bytes.Repeat([]byte("abcdefg"), int(size))[:size]
		if err := store.PutUnsynced(ctx, "key", content); err != nil {
			t.Fatal(err)
		}
		reader, gotSize, err := blob.Stream(ctx, store, "key", size)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(reader)
		if err := errors.Join(err, reader.Close()); err != nil || gotSize != size || !bytes.Equal(got, content) {
			t.Errorf("Stream reports %d bytes and returns %d, want %d: %v", gotSize, len(got), size, err)
		}
		if _, _, err := blob.Stream(ctx, store, "key", size-1); !errors.Is(err, blob.ErrTooLarge) {
			t.Errorf("Stream of %d bytes with a lower limit: %v, want ErrTooLarge", size, err)
		}
	}
	if _, _, err := blob.Stream(ctx, store, "absent", 1<<30); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("Stream of an absent key: %v, want ErrNotFound", err)
	}
}

func testCreate(t *testing.T, store blob.Store) {
	// Object stores upload large objects in parts, and multipart uploads must be conditional too.
	for key, size := range map[string]int{"runs/1/manifest": 100, "models/m/weights": 12 << 20} {
		for i, want := range []bool{true, false, false} {
			created, err := store.Create(t.Context(), key, bytes.Repeat([]byte{byte(i)}, size))
			if err != nil || created != want {
				t.Fatalf("Create number %d of %s: %v, %v; want %v", i+1, key, created, err, want)
			}
		}
		expectContent(t, store, key, make([]byte, size))
	}
}

func testCheck(t *testing.T, store blob.Store) {
	if err := blob.Check(t.Context(), store); err != nil {
		t.Error(err)
	}
	if remaining, err := store.List(t.Context(), ""); err != nil || len(remaining) > 0 {
		t.Errorf("objects left after Check: %v, %v", remaining, err)
	}
}

func testConcurrentCreate(t *testing.T, store blob.Store) {
	const writers = 16
	var (
		wg     sync.WaitGroup
		winner atomic.Int32
		wins   atomic.Int32
	)
	for i := range writers {
		wg.Go(func() {
			created, err := store.Create(t.Context(), "contested", bytes.Repeat([]byte{byte(i)}, 1000))
			if err != nil {
				t.Error(err)
			}
			if created {
				winner.Store(int32(i))
				wins.Add(1)
			}
		})
	}
	wg.Wait()
	if wins.Load() != 1 {
		t.Fatalf("%d concurrent Creates succeeded, want 1", wins.Load())
	}
	expectContent(t, store, "contested", bytes.Repeat([]byte{byte(winner.Load())}, 1000))
}

func testAtomicReplace(t *testing.T, store blob.Store) {
	const size = 100_000
	version := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, size) }
	if err := store.Put(t.Context(), "replaced", version(0)); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	done := make(chan struct{})
	for range 2 {
		wg.Go(func() {
			for {
				content, err := store.Get(t.Context(), "replaced", size)
				if err != nil {
					t.Error(err)
					return
				}
				if len(content) != size || !bytes.Equal(content, version(int(content[0]))) {
					t.Error("a reader saw parts of two objects")
					return
				}
				if wait.IsClosed(done) {
					return
				}
			}
		})
	}
	for i := range 20 {
		if err := store.PutUnsynced(t.Context(), "replaced", version(i)); err != nil {
			t.Error(err)
		}
	}
	close(done)
	wg.Wait()
}

func testLimit(t *testing.T, store blob.Store) {
	if err := store.Put(t.Context(), "ten", make([]byte, 10)); err != nil {
		t.Fatal(err)
	}
	if _, err := store.Get(t.Context(), "ten", 10); err != nil {
		t.Error(err)
	}
	if _, err := store.Get(t.Context(), "ten", 9); !errors.Is(err, blob.ErrTooLarge) {
		t.Errorf("Get of 10 bytes with limit 9: %v, want ErrTooLarge", err)
	}
}

func testList(t *testing.T, store blob.Store) {
	keys := []string{"a/b/1", "a/b/2", "a/b-c", "a/bc/1", "a/c", "b"}
	for i, key := range keys {
		if err := store.Put(t.Context(), key, make([]byte, i)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		prefix string
		want   []string
	}{
		{"", []string{"a/b-c", "a/b/1", "a/b/2", "a/bc/1", "a/c", "b"}},
		{"a/b", []string{"a/b-c", "a/b/1", "a/b/2", "a/bc/1"}},
		{"a/b/", []string{"a/b/1", "a/b/2"}},
		{"a/b/2", []string{"a/b/2"}},
		{"a/b/2/", nil},
		{"absent/folder/", nil},
	} {
		objects, err := store.List(t.Context(), c.prefix)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, object := range objects {
			got = append(got, object.Key)
			if want := int64(slices.Index(keys, object.Key)); object.Bytes != want {
				t.Errorf("%s is listed with %d bytes, want %d", object.Key, object.Bytes, want)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("List(%q) = %q, want %q", c.prefix, got, c.want)
		}
	}
}

func testTouch(t *testing.T, store blob.Store) {
	if exists, err := store.Touch(t.Context(), "a/b"); err != nil || exists {
		t.Errorf("Touch of a missing key: %v, %v", exists, err)
	}
	if err := store.Put(t.Context(), "a/b", []byte("x")); err != nil {
		t.Fatal(err)
	}
	if exists, err := store.Touch(t.Context(), "a/b"); err != nil || !exists {
		t.Errorf("Touch of an object: %v, %v", exists, err)
	}
	expectContent(t, store, "a/b", []byte("x"))
	if objects, err := store.List(t.Context(), ""); err != nil || len(objects) != 1 || time.Since(objects[0].Modified) > time.Hour {
		t.Errorf("listed as %v, %v; want the time of the last write", objects, err)
	}
}

func testDelete(t *testing.T, store blob.Store) {
	if err := store.Put(t.Context(), "a/b", nil); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := store.Delete(t.Context(), "a/b"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := store.Get(t.Context(), "a/b", 1); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("Get after Delete: %v, want ErrNotFound", err)
	}
	if created, err := store.Create(t.Context(), "a/b", nil); err != nil || !created {
		t.Errorf("Create after Delete: %v, %v", created, err)
	}
}

func testInvalidKeys(t *testing.T, store blob.Store) {
	ctx := t.Context()
	for _, key := range []string{
		"", "/", "/a", "a/", "a//b", ".", "..", "a/../b", "a/./b", "a b", "a\\b", "a\x00", "ä", "~a", "%2e%2e", "a:b",
		strings.Repeat("s", 256), strings.Repeat("k/", 600) + "k",
	} {
		_, createErr := store.Create(ctx, key, nil)
		_, getErr := store.Get(ctx, key, 1)
		_, touchErr := store.Touch(ctx, key)
		for method, err := range map[string]error{
			"Touch": touchErr,
			"Put":   store.Put(ctx, key, nil), "PutUnsynced": store.PutUnsynced(ctx, key, nil),
			"Create": createErr, "Get": getErr, "Delete": store.Delete(ctx, key),
		} {
			if err == nil || errors.Is(err, blob.ErrNotFound) {
				t.Errorf("%s accepted the key %.40q", method, key)
			}
		}
	}
	for _, prefix := range []string{"/", "../", "a/../", "~"} {
		if _, err := store.List(ctx, prefix); err == nil {
			t.Errorf("List accepted the prefix %q", prefix)
		}
	}
}

func testCanceled(t *testing.T, store blob.Store) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, createErr := store.Create(ctx, "k", nil)
	if err := store.Put(ctx, "k", nil); !errors.Is(err, context.Canceled) || !errors.Is(createErr, context.Canceled) {
		t.Errorf("writes with a canceled context: %v, %v", err, createErr)
	}
	if _, err := store.Get(t.Context(), "k", 1); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("Get after canceled writes: %v, want ErrNotFound", err)
	}
}

func expectContent(t *testing.T, store blob.Store, key string, want []byte) {
	t.Helper()
	got, err := store.Get(t.Context(), key, int64(len(want)))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Fatalf("%s holds %s, want %s", key, excerpt(got), excerpt(want))
	}
}

func excerpt(content []byte) string { return fmt.Sprintf("%d bytes %.20q", len(content), content) }
