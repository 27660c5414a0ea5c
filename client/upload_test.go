package client

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// cluster stores what it gets, and nodes have no file but those that it lists.
type cluster struct {
	weirv1.ControlClient
	objects  cas.Store
	present  []string
	received int
	// breaks lets the connection break after so many requests.
	breaks int
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return &cluster{objects: cas.In(store)}
}

func (c *cluster) LocateFiles(_ context.Context, request *weirv1.LocateFilesRequest, _ ...grpc.CallOption) (*weirv1.LocateFilesResponse, error) {
	response := new(weirv1.LocateFilesResponse)
	for i, file := range request.GetFiles() {
		if !slices.Contains(c.present, file.GetPath()) {
			response.Absent = append(response.Absent, uint32(i))
		}
	}
	return response, nil
}

func (c *cluster) FindObjects(ctx context.Context, request *weirv1.FindObjectsRequest, _ ...grpc.CallOption) (*weirv1.FindObjectsResponse, error) {
	missing, err := c.objects.Missing(ctx, request.GetDigests())
	return &weirv1.FindObjectsResponse{Missing: missing}, err
}

func (c *cluster) StoreObjects(ctx context.Context, request *weirv1.StoreObjectsRequest, _ ...grpc.CallOption) (*weirv1.StoreObjectsResponse, error) {
	if c.breaks--; c.breaks == 0 {
		return nil, errors.New("the connection broke")
	}
	for _, content := range request.GetContents() {
		c.received += len(content)
		if _, err := c.objects.Put(ctx, content); err != nil {
			return nil, err
		}
	}
	for _, joined := range request.GetJoined() {
		whole := cas.Ref{Digest: joined.GetContent().GetDigest(), Bytes: int64(joined.GetContent().GetBytes())}
		if err := c.objects.Join(ctx, whole, joined.GetChunks()); err != nil {
			return nil, err
		}
	}
	return new(weirv1.StoreObjectsResponse), nil
}

// place writes a file whose parts all differ.
func place(t *testing.T, path string, size int) {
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

func TestOnlyWhatNodesLackIsStored(t *testing.T) {
	c, folder := newCluster(t), t.TempDir()
	place(t, filepath.Join(folder, "small"), 1000)
	place(t, filepath.Join(folder, "there"), smallBytes)
	place(t, filepath.Join(folder, "missing"), smallBytes+10)
	c.present = []string{filepath.Join(folder, "there")}
	_, files, err := Files(t.Context(), folder, "*")
	if err != nil {
		t.Fatal(err)
	}
	s := &Submission{Request: &weirv1.SubmitRunRequest{Files: files}}
	c.breaks = 4
	if err := s.Store(t.Context(), c, nil); err == nil {
		t.Fatal("the break went unnoticed")
	}
	before := c.received
	if err := s.Store(t.Context(), c, nil); err != nil {
		t.Fatal(err)
	}
	if want := smallBytes + 10 + 1000; before == 0 || c.received != want {
		t.Errorf("%d bytes were sent before the break and %d in all, want %d", before, c.received, want)
	}
	for _, file := range files {
		stored := c.objects.Verify(t.Context(), file.GetSha256()) == nil
		if want := filepath.Base(file.GetPath()) != "there"; stored != want || file.GetStored() != want {
			t.Errorf("%s: stored %v, marked %v, want %v", file.GetPath(), stored, file.GetStored(), want)
		}
	}
}

func TestFilesThatChangeMeanwhileAreNamed(t *testing.T) {
	for _, size := range []int{1000, 2*cas.ChunkBytes + 1} {
		c, path := newCluster(t), filepath.Join(t.TempDir(), "data.csv")
		place(t, path, size)
		_, files, err := Files(t.Context(), ".", path)
		if err != nil {
			t.Fatal(err)
		}
		place(t, path, size-1)
		if err := Upload(t.Context(), c, files, nil); err == nil || !strings.Contains(err.Error(), "data.csv changed during the upload") {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

func TestCodeIsWhatGitTracksOrWould(t *testing.T) {
	folder := t.TempDir()
	for _, name := range []string{"train.py", "lib/a b.py", ".hidden", "data/large.bin", "new.py", "flow.yaml", "lib/__pycache__/a.cpython-311.pyc", "dev/cluster.json", "dev/lock", "dev/storage/a"} {
		place(t, filepath.Join(folder, name), 10)
	}
	if err := os.WriteFile(filepath.Join(folder, ".gitignore"), []byte("data/\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	list := func() []string {
		f, err := readFolder(t.Context(), "", folder, []string{filepath.Join(folder, "flow.yaml")}, nil)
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
		t.Skip("there is no git here")
	}
	for _, arguments := range [][]string{{"init", "-q"}, {"add", "train.py"}} {
		git := exec.Command("git", arguments...)
		git.Dir = folder
		if said, err := git.CombinedOutput(); err != nil {
			t.Fatalf("git %q: %v: %s", arguments, err, said)
		}
	}
	if got, want := list(), []string{".gitignore", ".hidden", "lib/a b.py", "new.py", "train.py"}; !slices.Equal(got, want) {
		t.Errorf("with git: %q, want %q", got, want)
	}
}

func TestTooMuchCodeIsRefused(t *testing.T) {
	folder := t.TempDir()
	large := filepath.Join(folder, "model.bin")
	if err := errors.Join(os.WriteFile(large, nil, 0o600), os.Truncate(large, maxCodeBytes+1)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(folder, "train.py"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// Nobody has chosen the folder of a workflow for this: data may lie there.
	f, err := readFolder(t.Context(), "", folder, nil, nil)
	if err != nil || !slices.Equal(f.files, []string{"train.py"}) || !slices.Equal(f.large, []string{"model.bin"}) {
		t.Errorf("by default: %q without %q, %v", f.files, f.large, err)
	}
	_, err = readFolder(t.Context(), "src", folder, nil, nil)
	if err == nil || !strings.Contains(err.Error(), "model.bin (64 MiB)") || !strings.Contains(err.Error(), "code: none") {
		t.Errorf("%v", err)
	}
	// An input is no code: commands get its path.
	if _, err := readFolder(t.Context(), "", folder, nil, []*weirv1.InputFile{{Path: large, Bytes: maxCodeBytes + 1}}); err != nil {
		t.Error(err)
	}
}
