package cache_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model"
)

// memoryFile is an input file in memory.
type memoryFile struct{ *bytes.Reader }

func (memoryFile) Close() error { return nil }

// source is a generated dataset that counts how often its file is opened.
type source struct {
	content []byte
	data    dataloader.Dataset
	reads   atomic.Int32
}

func newSource(t testing.TB, records int) *source {
	t.Helper()
	var text bytes.Buffer
	text.WriteString("x,city,y\n")
	for i := range records {
		fmt.Fprintf(&text, "%d,c%d,%d\n", i, i%97, i%2)
	}
	s := &source{content: text.Bytes()}
	var err error
	s.data, _, err = dataloader.Describe(t.Context(), s.open, dataloader.Description{
		Files: []dataloader.File{{Path: "a.csv"}}, Label: "y", Categories: []string{"city"}, Holdout: 0.1, HoldOut: "last",
	})
	if err != nil {
		t.Fatal(err)
	}
	s.reads.Store(0)
	return s
}

func (s *source) open(context.Context, string) (dataloader.Input, error) {
	s.reads.Add(1)
	return memoryFile{bytes.NewReader(s.content)}, nil
}

func newCacheDir(t testing.TB) *cache.Folder {
	return &cache.Folder{Path: filepath.Join(t.TempDir(), "cache"), Logger: slog.New(slog.DiscardHandler)}
}

// mustOpen opens a table. It is released at the end of the test, unless the caller releases it earlier.
func mustOpen(t testing.TB, f *cache.Folder, s *source) (table *dataloader.Table, release func()) {
	t.Helper()
	table, release, err := f.Open(t.Context(), s.open, s.data)
	if err != nil {
		t.Fatal(err)
	}
	release = sync.OnceFunc(release)
	t.Cleanup(release)
	if table.Records() != s.data.Records {
		t.Fatalf("%d records, want %d", table.Records(), s.data.Records)
	}
	return table, release
}

// tables returns the files in the cache directory.
func tables(t testing.TB, f *cache.Folder) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(f.Path, "*"))
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func TestDataIsDecodedOnce(t *testing.T) {
	f, s := newCacheDir(t), newSource(t, 20_000)
	const users = 8
	var all, opened sync.WaitGroup
	opened.Add(users)
	for range users {
		all.Go(func() {
			table, release, err := f.Open(t.Context(), s.open, s.data)
			opened.Done()
			if err != nil {
				t.Error(err)
				return
			}
			defer release()
			opened.Wait() // All users hold the table at the same time.
			var b model.Batch
			table.Batch([]int{17_000, 3}, &b)
			if b.Labels[0] != 0 || b.Labels[1] != 1 {
				t.Errorf("labels %v", b.Labels)
			}
		})
	}
	all.Wait()
	if n := s.reads.Load(); n != 1 {
		t.Errorf("the file was read %d times", n)
	}
	// A cache hit does not need the input file.
	s.content = nil
	mustOpen(t, f, s)
}

func TestCorruptTableIsRebuilt(t *testing.T) {
	f, s := newCacheDir(t), newSource(t, 100)
	_, release := mustOpen(t, f, s)
	release()
	path := tables(t, f)[0]
	valid, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	changed := bytes.Clone(valid)
	changed[len(changed)/2] ^= 1
	for i, content := range [][]byte{nil, valid[:len(valid)/2], changed} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		_, release := mustOpen(t, f, s)
		release()
		if n := int(s.reads.Load()); n != i+2 {
			t.Fatalf("the file was read %d times, want %d", n, i+2)
		}
	}
}

func TestCorruptLargeTableIsRebuilt(t *testing.T) {
	soak.Only(t)
	f, s := newCacheDir(t), newSource(t, 26_000_000) // At 12 bytes each, the nine tenths for training exceed 256 MiB.
	table, release := mustOpen(t, f, s)
	if !table.ReadOnDemand(func([]byte) {}) {
		t.Fatal("the table is too small for this test")
	}
	release()
	file, err := os.OpenFile(tables(t, f)[0], os.O_WRONLY, 0)
	if err == nil {
		_, err = file.WriteAt([]byte("damage"), 100<<20)
	}
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	s.reads.Store(0)
	mustOpen(t, f, s)
	if s.reads.Load() == 0 {
		t.Error("the damaged table was used")
	}
}

func TestEvictsLeastRecentlyUsed(t *testing.T) {
	f := newCacheDir(t)
	f.MaxBytes = 50_000 // enough for four tables
	sources := make([]*source, 5)
	for i := range sources {
		sources[i] = newSource(t, 1000+i)
	}
	for i, s := range sources[:4] {
		_, release := mustOpen(t, f, s)
		if i > 0 { // The first table stays in use.
			release()
		}
	}
	_, release := mustOpen(t, f, sources[1]) // The third table becomes the least recently used.
	release()
	mustOpen(t, f, sources[4])
	for i, s := range sources {
		if _, err := os.Stat(filepath.Join(f.Path, s.data.Name()+".table")); (err == nil) != (i != 2) {
			t.Errorf("table %d: %v", i, err)
		}
	}
	var cacheErr *cache.Error
	if _, _, err := f.Open(t.Context(), sources[0].open, newSource(t, 10_000).data); !errors.As(err, &cacheErr) || !strings.Contains(err.Error(), "does not fit") {
		t.Errorf("a table that is too large: %v", err)
	}
}

func TestEvictsTablesIdleForAWeek(t *testing.T) {
	f := newCacheDir(t)
	_, release := mustOpen(t, f, newSource(t, 1000))
	release()
	old := tables(t, f)[0]
	eightDaysAgo := time.Now().Add(-8 * 24 * time.Hour)
	if err := os.Chtimes(old, eightDaysAgo, eightDaysAgo); err != nil {
		t.Fatal(err)
	}
	mustOpen(t, f, newSource(t, 1001))
	if remaining := tables(t, f); len(remaining) != 1 || remaining[0] == old {
		t.Errorf("left: %v", remaining)
	}
}

func TestCacheErrorsAreDistinctFromDataErrors(t *testing.T) {
	s := newSource(t, 100)
	occupied := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(occupied, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	full := newCacheDir(t)
	if err := errors.Join(os.Mkdir(full.Path, 0o700), os.Symlink("/dev/full", filepath.Join(full.Path, s.data.Name()+".new"))); err != nil {
		t.Fatal(err)
	}
	for name, f := range map[string]*cache.Folder{"no folder": {Path: filepath.Join(occupied, "cache"), Logger: full.Logger}, "full disk": full} {
		var cacheErr *cache.Error
		if _, _, err := f.Open(t.Context(), s.open, s.data); !errors.As(err, &cacheErr) {
			t.Errorf("%s: %v", name, err)
		}
	}
	s.content = []byte("x,city,y\n1,a,0\n")
	var cacheErr *cache.Error
	f := newCacheDir(t)
	if _, _, err := f.Open(t.Context(), s.open, s.data); err == nil || errors.As(err, &cacheErr) {
		t.Errorf("a changed file: %v", err)
	}
	if left := tables(t, f); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

// blockingFile is an input whose Read blocks forever.
type blockingFile struct{ memoryFile }

func (blockingFile) Size() int64 { return 1 }

func (blockingFile) Read([]byte) (int, error) {
	fmt.Println("building")
	select {}
}

// TestBuilderMayDie kills a process while it builds a table. The test re-executes itself as that process.
func TestBuilderMayDie(t *testing.T) {
	s := newSource(t, 1000)
	if path := os.Getenv("WEIR_TEST_CACHE"); path != "" {
		f := &cache.Folder{Path: path, Logger: slog.New(slog.DiscardHandler)}
		_, _, err := f.Open(t.Context(), func(context.Context, string) (dataloader.Input, error) { return blockingFile{}, nil }, s.data)
		t.Fatal(err)
	}
	f := newCacheDir(t)
	builder := exec.Command(os.Args[0], "-test.run=^TestBuilderMayDie$")
	builder.Env = append(os.Environ(), "WEIR_TEST_CACHE="+f.Path)
	output, err := builder.StdoutPipe()
	if err := errors.Join(err, builder.Start()); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(output).ReadString('\n')
	if line != "building\n" {
		t.Errorf("builder printed %q, %v", line, err)
	}
	// A waiting process returns when it is canceled, and takes over when the builder dies.
	waitCtx, stop := context.WithCancel(t.Context())
	stop()
	if _, _, err := f.Open(waitCtx, s.open, s.data); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
	opened := make(chan error, 1)
	go func() {
		_, release, err := f.Open(t.Context(), s.open, s.data)
		if err == nil {
			release()
		}
		opened <- err
	}()
	if err := builder.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, output) // returns when the process exits
	_ = builder.Wait()                 // it was killed
	if err := <-opened; err != nil || s.reads.Load() != 1 {
		t.Errorf("after the builder died: %d reads, error %v", s.reads.Load(), err)
	}
}
