package inputfiles

import (
	"bytes"
	"context"
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/broker"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

// serveBucket serves objects as the bucket "data", and returns the options of its URLs.
func serveBucket(t *testing.T, objects map[string]string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("list-type") {
			content := objects[strings.TrimPrefix(r.URL.Path, "/data/")]
			w.Header().Set("ETag", `"`+content[:min(len(content), 1)]+`"`) // The first byte stands for the version.
			http.ServeContent(w, r, "", time.Unix(1e9, 0), strings.NewReader(content))
			return
		}
		type object struct{ Key, LastModified, Size string }
		var list struct {
			XMLName  xml.Name `xml:"ListBucketResult"`
			Contents []object
		}
		for _, key := range slices.Sorted(maps.Keys(objects)) {
			if strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
				list.Contents = append(list.Contents, object{key, "2024-01-01T00:00:00Z", fmt.Sprint(len(objects[key]))})
			}
		}
		_ = xml.NewEncoder(w).Encode(list) // The client reports a broken response.
	}))
	t.Cleanup(server.Close)
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_EC2_METADATA_DISABLED": "true"} {
		t.Setenv(name, value)
	}
	return "?region=test&use_path_style=true&endpoint=" + server.URL
}

func TestBucketIsReadUnderThePolicyOfTheTeam(t *testing.T) {
	options := serveBucket(t, map[string]string{"logs/day=1/a.csv": "x\n1\n", "logs/day=2/b.csv": "x\n2\n"})
	input := workflow.NeededFile{Path: "s3://data/logs/" + options}
	allowed := Recorder{Access: source.Access{Buckets: &bucket.Policy{AnyEndpoint: true}}}
	if _, err := allowed.Check(t.Context(), input, nil); err != nil {
		t.Fatal(err)
	}
	recording, err := allowed.Record(t.Context(), input)
	if err != nil || len(recording.Files) != 2 || recording.Files[1].Sha256 != cas.Digest([]byte("x\n2\n")) || recording.Files[1].Bytes != 4 {
		t.Errorf("got %v, %v; want two objects with digests", recording.Files, err)
	}
	if _, err := allowed.Record(t.Context(), workflow.NeededFile{Path: "s3://data/other/" + options}); err == nil {
		t.Error("an empty prefix was recorded")
	}
	restricted := Recorder{Access: source.Access{Buckets: &bucket.Policy{Team: "ads"}}}
	if _, err := restricted.Record(t.Context(), input); !bucket.IsAccessError(err) {
		t.Errorf("a bucket that the team may not read: %v", err)
	}
}

func TestObjectIsReadOncePerVersion(t *testing.T) {
	objects := make(map[string]string)
	input := workflow.NeededFile{Path: "s3://data/logs/" + serveBucket(t, objects)}
	digests, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	r := Recorder{Access: source.Access{Buckets: &bucket.Policy{AnyEndpoint: true}}, Digests: digests}
	rest := strings.Repeat("1\n", 1<<19)
	for _, step := range []struct{ served, want string }{
		{"a1", "a1"},
		{"a2", "a1"}, // Only a reader of the content could tell the difference.
		{"b2", "b2"},
	} {
		objects["logs/a.csv"] = step.served + rest
		recording, err := r.Record(t.Context(), input)
		if err != nil || recording.Files[0].Sha256 != cas.Digest([]byte(step.want+rest)) || recording.Files[0].Bytes != uint64(2+len(rest)) {
			t.Errorf("serving %s: got %v, %v; want the digest of %s", step.served, recording.Files, err, step.want)
		}
	}
}

// addNode registers a node that lacks the files with the given indexes.
func addNode(t *testing.T, locator *broker.FileLocator, name string, absent ...uint32) {
	requests, unregister := locator.Register(name)
	var responding sync.WaitGroup
	responding.Go(func() {
		defer unregister()
		for {
			select {
			case request := <-requests:
				locator.Deliver(&weirv1.FilesSeen{Number: request.Number, Absent: absent})
			case <-t.Context().Done():
				return
			}
		}
	})
	t.Cleanup(responding.Wait)
}

func TestDirectoryOfACommandIsStoredWhole(t *testing.T) {
	dir := t.TempDir()
	contents := map[string][]byte{"a.csv": bytes.Repeat([]byte("1\n"), cas.ChunkBytes/2+1), "_SUCCESS": {}, "notes.md": []byte("x"), ".state": []byte("y")}
	for name, content := range contents {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	blobs, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	objects := cas.New(blobs)
	r := Recorder{Nodes: broker.NewFileLocator(), Store: func(ctx context.Context, request *weirv1.StoreObjectsRequest) (err error) {
		for _, content := range request.Contents {
			_, err = objects.Put(ctx, content)
		}
		for _, joined := range request.Joined {
			err = objects.Join(ctx, cas.Ref{Digest: joined.Content.Digest, Bytes: int64(joined.Content.Bytes)}, joined.Chunks)
		}
		return err
	}}
	addNode(t, r.Nodes, "training")
	addNode(t, r.Nodes, "serving", 0, 1, 2)
	recording, err := r.Record(t.Context(), workflow.NeededFile{Path: dir, Whole: true})
	if err != nil || len(recording.Files) != 3 || !recording.HasHidden {
		t.Fatalf("got %+v, %v; want three files, and a hidden one", recording, err)
	}
	for _, file := range recording.Files {
		stored, err := objects.Get(t.Context(), file.Sha256, 2*cas.ChunkBytes)
		if err != nil || !file.Stored || !bytes.Equal(stored, contents[filepath.Base(file.Path)]) {
			t.Errorf("%s is not stored: %v", file.Path, err)
		}
	}
}
