package bucket

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/oklog/ulid/v2"
	"gocloud.dev/blob/memblob"

	weirblob "github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
	"github.com/weir-ml/weir/internal/host/checksum"
)

func TestConformance(t *testing.T) {
	blobtest.Run(t, func(*testing.T) weirblob.Store { return &bucket{objects: memblob.OpenBucket(nil)} })
}

// TestS3 runs against a real server. WEIR_TEST_S3 is the bucket URL, and credentials come from the environment.
func TestS3(t *testing.T) {
	base := os.Getenv("WEIR_TEST_S3")
	if base == "" {
		t.Skip("WEIR_TEST_S3 is not set")
	}
	blobtest.Run(t, func(t *testing.T) weirblob.Store {
		u, err := url.Parse(base)
		if err != nil {
			t.Fatal(err)
		}
		u.Path = "/weir-test/" + ulid.Make().String()
		store, err := Open(t.Context(), u.String())
		if err != nil {
			t.Fatal(err)
		}
		return store
	})
}

// TestObject reads an object larger than one block with Read and ReadAt.
func TestObject(t *testing.T) {
	content := make([]byte, blockBytes+1000)
	for i := range content {
		content[i] = byte(i * i >> 8)
	}
	objects := memblob.OpenBucket(nil)
	if err := objects.WriteAll(t.Context(), "folder/a b.csv", content, nil); err != nil {
		t.Fatal(err)
	}
	o := &Object{name: "s3://x/folder/a b.csv", objects: objects, key: "folder/a b.csv", size: int64(len(content)), ctx: t.Context()}
	defer o.Close()
	got, err := io.ReadAll(o)
	if err != nil || !bytes.Equal(got, content) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	part := make([]byte, 2000)
	if n, err := o.ReadAt(part, blockBytes); n != 1000 || err != io.EOF || !bytes.Equal(part[:n], content[blockBytes:]) {
		t.Errorf("ReadAt beyond the end: %d bytes, %v", n, err)
	}
	o.key = "absent"
	var failed *fs.PathError
	if _, err := o.ReadAt(part, 0); !errors.As(err, &failed) || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an object that was deleted: %v", err)
	}
}

func TestURLCredentialsAreRejectedAndNotLeaked(t *testing.T) {
	for _, url := range []string{"s3://key:secret@bucket", "s3://key:secret@bucket/file.csv", "s3://key:secret@buck et"} {
		_, openErr := Open(t.Context(), url)
		_, objectErr := (*Policy)(nil).OpenObject(t.Context(), url)
		for _, err := range []error{openErr, objectErr} {
			if err == nil || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v", url, err)
			}
		}
	}
}

func TestOpen(t *testing.T) {
	store, err := Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
	if _, err := Open(t.Context(), "s3://bucket/a b?region=x"); err == nil || !strings.Contains(err.Error(), "illegal segment") {
		t.Errorf("Open with an invalid prefix: %v", err)
	}
}

func TestPrefixOptionOfAStore(t *testing.T) {
	paths := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { paths <- r.URL.Path }))
	defer server.Close()
	setCloudVariables(t, "AWS_ACCESS_KEY_ID=x AWS_SECRET_ACCESS_KEY=x")
	store, err := Open(t.Context(), "s3://b/inner?prefix=outer/&use_path_style=true&region=any&endpoint="+server.URL)
	if err == nil {
		err = store.Put(t.Context(), "a", nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	if path := <-paths; path != "/b/outer/inner/a" {
		t.Errorf("wrote %s", path)
	}
}

func TestOnlyALastingMismatchIsDamage(t *testing.T) {
	setCloudVariables(t, "AWS_ACCESS_KEY_ID=x AWS_SECRET_ACCESS_KEY=x")
	var mixedResponses atomic.Int32 // how many more responses have the checksum of the previous version
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		described := "new"
		if mixedResponses.Add(-1) >= 0 {
			described = "old"
		}
		w.Header().Set("X-Amz-Meta-"+checksumKey, string(checksum.Of([]byte(described))))
		_, _ = io.WriteString(w, "new")
	}))
	defer server.Close()
	store, err := Open(t.Context(), "s3://b?use_path_style=true&region=any&endpoint="+server.URL)
	if err != nil {
		t.Fatal(err)
	}
	mixedResponses.Store(maxRereads)
	if content, err := store.Get(t.Context(), "a", 10); err != nil || string(content) != "new" {
		t.Errorf("during a replacement: got %q, %v", content, err)
	}
	mixedResponses.Store(maxRereads + 1)
	if _, err := store.Get(t.Context(), "a", 10); !errors.Is(err, weirblob.ErrDamaged) {
		t.Errorf("with a lasting mismatch: got %v", err)
	}
}
