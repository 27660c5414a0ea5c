package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
)

// fakeCluster stores uploads in memory. Its nodes can access only the files in present.
type fakeCluster struct {
	weirv1.ControlClient
	objects cas.Store
	present []string

	mu       sync.Mutex // guards the fields below
	received int
	// failAt is the number of the StoreObjects request that fails, counting from 1; 0 means none.
	failAt int
}

func newFakeCluster(t *testing.T) *fakeCluster {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return &fakeCluster{objects: cas.New(store)}
}

func (c *fakeCluster) LocateFiles(_ context.Context, request *weirv1.LocateFilesRequest, _ ...grpc.CallOption) (*weirv1.LocateFilesResponse, error) {
	response := new(weirv1.LocateFilesResponse)
	for i, file := range request.GetFiles() {
		if !slices.Contains(c.present, file.GetPath()) {
			response.Absent = append(response.Absent, uint32(i))
		}
	}
	return response, nil
}

func (c *fakeCluster) FindObjects(ctx context.Context, request *weirv1.FindObjectsRequest, _ ...grpc.CallOption) (*weirv1.FindObjectsResponse, error) {
	missing, err := c.objects.Missing(ctx, request.GetDigests())
	return &weirv1.FindObjectsResponse{Missing: missing}, err
}

func (c *fakeCluster) StoreObjects(ctx context.Context, request *weirv1.StoreObjectsRequest, _ ...grpc.CallOption) (*weirv1.StoreObjectsResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failAt--
	if c.failAt == 0 {
		return nil, errors.New("the connection broke")
	}
	for _, content := range request.GetContents() {
		if _, err := c.objects.Put(ctx, content); err != nil {
			return nil, err
		}
		c.received += len(content)
	}
	for _, joined := range request.GetJoined() {
		hash := cas.Ref{Digest: joined.GetContent().GetDigest(), Bytes: int64(joined.GetContent().GetBytes())}
		if err := c.objects.Join(ctx, hash, joined.GetChunks()); err != nil {
			return nil, err
		}
	}
	return new(weirv1.StoreObjectsResponse), nil
}

// writeTestFile writes a file whose chunks are all distinct.
func writeTestFile(t *testing.T, path string, size int) {
	t.Helper()
	content := bytes.Repeat([]byte(filepath.Base(path)+"."), size/(len(filepath.Base(path))+1)+1)[:size]
	for i := 0; i < size; i += cas.ChunkBytes {
		content[i] = byte(i / cas.ChunkBytes)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestStoreResumesAndSkipsFilesOnNodes(t *testing.T) {
	budget.FullOnly(t)
	c, dir := newFakeCluster(t), t.TempDir()
	writeTestFile(t, filepath.Join(dir, "small"), 1000)
	writeTestFile(t, filepath.Join(dir, "there"), source.SmallBytes)
	writeTestFile(t, filepath.Join(dir, "missing"), source.SmallBytes+10)
	c.present = []string{filepath.Join(dir, "there")}
	_, files, err := Files(t.Context(), dir, "*")
	if err != nil {
		t.Fatal(err)
	}
	s := &Submission{Request: &weirv1.SubmitRunRequest{Files: files}}
	c.failAt = 4
	if err := s.Store(t.Context(), c, nil); err == nil {
		t.Fatal("Store succeeded despite the broken connection")
	}
	before := c.received
	if err := s.Store(t.Context(), c, nil); err != nil {
		t.Fatal(err)
	}
	if want := source.SmallBytes + 10 + 1000; before == 0 || c.received != want {
		t.Errorf("sent %d bytes before the failure and %d in total, want %d in total", before, c.received, want)
	}
	for _, file := range files {
		stored := c.objects.Verify(t.Context(), file.GetSha256()) == nil
		if want := filepath.Base(file.GetPath()) != "there"; stored != want || file.GetStored() != want {
			t.Errorf("%s: stored %v, marked %v, want %v", file.GetPath(), stored, file.GetStored(), want)
		}
	}
}

// distantCluster delays each request that stores objects, and counts those with content that are in flight.
type distantCluster struct {
	*fakeCluster
	inFlight, peak int // guarded by mu
}

func (c *distantCluster) StoreObjects(ctx context.Context, request *weirv1.StoreObjectsRequest, _ ...grpc.CallOption) (*weirv1.StoreObjectsResponse, error) {
	count := func(change int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.inFlight += change * min(len(request.GetContents()), 1)
		c.peak = max(c.peak, c.inFlight)
	}
	count(1)
	defer count(-1)
	time.Sleep(time.Second)
	return c.fakeCluster.StoreObjects(ctx, request)
}

func TestFilesAreUploadedTogether(t *testing.T) {
	dir := t.TempDir()
	for i := range 6 {
		writeTestFile(t, filepath.Join(dir, fmt.Sprint(i)), cas.ChunkBytes+i)
	}
	_, files, err := Files(t.Context(), dir, "*")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := &distantCluster{fakeCluster: newFakeCluster(t)}
		var done, total int64
		if err := Upload(t.Context(), c, files, func(stored, of int64) { done, total = stored, of }); err != nil {
			t.Fatal(err)
		}
		if c.peak != control.ConcurrentUploads || done != total {
			t.Errorf("%d requests in flight; the progress ends at %d of %d", c.peak, done, total)
		}
		for _, file := range files {
			if err := c.objects.Verify(t.Context(), file.GetSha256()); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestWindowsOfAStreamAreUploadedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &distantCluster{fakeCluster: newFakeCluster(t)}
		ref, err := StoreContent(t.Context(), c, io.MultiReader(bytes.NewReader(make([]byte, windowBytes)), strings.NewReader("end")))
		if err == nil {
			err = c.objects.Verify(t.Context(), ref.Digest)
		}
		if err != nil || ref.Bytes != windowBytes+3 || c.peak != 2 {
			t.Errorf("stored %d bytes with %d requests in flight: %v", ref.Bytes, c.peak, err)
		}
	})
}

func TestUploadDetectsModifiedFile(t *testing.T) {
	for _, size := range []int{1000, 2*cas.ChunkBytes + 1} {
		c, path := newFakeCluster(t), filepath.Join(t.TempDir(), "data.csv")
		writeTestFile(t, path, size)
		_, files, err := Files(t.Context(), ".", path)
		if err != nil {
			t.Fatal(err)
		}
		writeTestFile(t, path, size-1)
		if err := Upload(t.Context(), c, files, nil); err == nil || !strings.Contains(err.Error(), "data.csv changed during the upload") {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

func TestCodeRespectsGitignore(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"train.py", "lib/a b.py", ".hidden", "data/large.bin", "new.py", "flow.yaml", "lib/__pycache__/a.cpython-311.pyc", "dev/cluster.json", "dev/lock", "dev/storage/a"} {
		writeTestFile(t, filepath.Join(dir, name), 10)
	}
	if err := os.WriteFile(filepath.Join(dir, ".gitignore"), []byte("data/\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	list := func() []string {
		f, err := readCodeDir(t.Context(), "", dir, []string{filepath.Join(dir, "flow.yaml")}, localInputs{})
		if err != nil {
			t.Fatal(err)
		}
		slices.Sort(f.files)
		return f.files
	}
	if got, want := list(), []string{"data", "data/large.bin", "lib", "lib/a b.py", "new.py", "train.py"}; !slices.Equal(got, want) {
		t.Errorf("without git: %q, want %q", got, want)
	}
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	for _, arguments := range [][]string{{"init", "-q"}, {"add", "train.py"}} {
		git := exec.Command("git", arguments...)
		git.Dir = dir
		if output, err := git.CombinedOutput(); err != nil {
			t.Fatalf("git %q: %v: %s", arguments, err, output)
		}
	}
	if got, want := list(), []string{".gitignore", ".hidden", "lib/a b.py", "new.py", "train.py"}; !slices.Equal(got, want) {
		t.Errorf("with git: %q, want %q", got, want)
	}
}

func TestCodeSizeLimit(t *testing.T) {
	dir := t.TempDir()
	writeTree(t, dir, map[string]string{"train.py": "", "data/1.csv": "", "data/2.csv": "", "data/small.csv": "", "venv/pyvenv.cfg": ""})
	var files []*weirv1.InputFile
	for _, name := range []string{"data/1.csv", "data/2.csv"} {
		path := filepath.Join(dir, name)
		if err := os.Truncate(path, maxCodeBytes/2+1); err != nil {
			t.Fatal(err)
		}
		files = append(files, &weirv1.InputFile{Path: path, Bytes: maxCodeBytes/2 + 1})
	}
	for _, name := range []string{"", "src"} {
		_, err := readCodeDir(t.Context(), name, dir, nil, localInputs{})
		if err == nil || !strings.Contains(err.Error(), "data (64 MiB)") || !strings.Contains(err.Error(), "--data") {
			t.Errorf("code %q: %v", name, err)
		}
	}
	// Commands receive the paths of inputs. A directory is never left out in part.
	for input, want := range map[string][]string{
		"data":       {"train.py"},
		"data/*.csv": {"data", "train.py"},
		"data/1.csv": {"data", "data/2.csv", "data/small.csv", "train.py", "venv", "venv/pyvenv.cfg"},
	} {
		f, err := readCodeDir(t.Context(), "", dir, nil, localInputs{paths: []string{filepath.Join(dir, input)}, files: files})
		if err != nil || !slices.Equal(f.files, want) {
			t.Errorf("with the input %s: %q, %v; want %q", input, f.files, err, want)
		}
	}
}

func TestFilesThatExceedARequestAreRefused(t *testing.T) {
	paths := slices.Repeat([]string{"/data/photos/cat/000001.jpg"}, 1_000_000)
	if err := checkListSize("photos", paths[:100_000]); err != nil {
		t.Error(err)
	}
	if err := checkListSize("photos", paths); err == nil || !strings.Contains(err.Error(), "photos has 1000000 files") {
		t.Errorf("got %v", err)
	}
}
