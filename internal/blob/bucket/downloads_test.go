package bucket

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// objectServer serves every key of a bucket, and counts what it is asked for.
type objectServer struct {
	endpoint        string
	requests, bytes atomic.Int64
}

func serveObjects(t *testing.T, contentOf func(key string) []byte) *objectServer {
	clearAWSConfig(t, new(fakeMetadata), "true")
	t.Setenv("AWS_ACCESS_KEY_ID", "made")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "up")
	s := new(objectServer)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		content := contentOf(path.Base(r.URL.Path))
		if len(content) == 0 && r.Header.Get("Range") != "" { // as S3 does
			w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
			return
		}
		http.ServeContent(countingWriter{w, &s.bytes}, r, "", time.Unix(1, 0), bytes.NewReader(content))
	}))
	t.Cleanup(server.Close)
	s.endpoint = server.URL
	return s
}

type countingWriter struct {
	http.ResponseWriter
	bytes *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.bytes.Add(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

func (s *objectServer) url(bucket, key string) string {
	return "s3://" + bucket + "/" + key + "?use_path_style=true&region=any&endpoint=" + s.endpoint
}

func TestDownloadsFetchEachByteOnce(t *testing.T) {
	var content []byte
	s := serveObjects(t, func(string) []byte { return content })
	random := rand.NewChaCha8([32]byte{1})
	for _, hasSpool := range []bool{true, false} {
		if !hasSpool {
			t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
		}
		for _, size := range []int{0, 1, pageBytes, pageBytes + 1, blockBytes + 3*pageBytes - 7} {
			content = make([]byte, size)
			_, _ = random.Read(content) // It cannot fail.
			s.requests.Store(0)
			s.bytes.Store(0)
			var downloads Downloads
			for range 2 {
				o, err := downloads.Open(t.Context(), nil, s.url("days", "a"))
				if err != nil {
					t.Fatal(err)
				}
				for r, i := rand.New(random), 0; i < 4 && size > 0; i++ {
					offset := r.IntN(size)
					part := make([]byte, min(r.IntN(3*pageBytes)+1, size-offset))
					if _, err := o.ReadAt(part, int64(offset)); err != nil || !bytes.Equal(part, content[offset:][:len(part)]) {
						t.Fatalf("%d of %d bytes at %d differ: %v", len(part), size, offset, err)
					}
				}
				if all, err := io.ReadAll(o); err != nil || !bytes.Equal(all, content) {
					t.Fatalf("an object of %d bytes differs: %v", size, err)
				}
			}
			if hasSpool && (s.bytes.Load() != int64(size) || (size > 0 && size <= pageBytes && s.requests.Load() != 1)) {
				t.Errorf("an object of %d bytes cost %d requests and %d bytes", size, s.requests.Load(), s.bytes.Load())
			}
		}
	}
}

// The server holds back every response until all requests of the read-ahead have arrived.
func TestExpectedObjectsAreOpenedConcurrently(t *testing.T) {
	var arrived sync.WaitGroup
	arrived.Add(1 + readAhead)
	s := serveObjects(t, func(key string) []byte {
		arrived.Done()
		arrived.Wait()
		return []byte(key)
	})
	var downloads Downloads
	var urls []string
	for i := range 1 + readAhead {
		urls = append(urls, s.url("days", fmt.Sprint(i)))
	}
	downloads.Expect(urls)
	for i, url := range urls {
		o, err := downloads.Open(t.Context(), nil, url)
		if err != nil {
			t.Fatal(err)
		}
		if content, err := io.ReadAll(o); err != nil || string(content) != fmt.Sprint(i) {
			t.Errorf("object %d is %q, %v", i, content, err)
		}
	}
}

func TestCredentialsAreFetchedOnceUntilTheyExpire(t *testing.T) {
	s := serveObjects(t, func(key string) []byte { return []byte(key) })
	var fetches atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		year := map[bool]int{true: 2000, false: 2100}[fetches.Add(1) == 1]
		fmt.Fprintf(w, `{"AccessKeyId": "made", "SecretAccessKey": "up", "Token": "t", "Expiration": "%d-01-01T00:00:00Z"}`, year)
	}))
	defer provider.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", provider.URL)
	for i := range 6 {
		if _, err := (*Policy)(nil).OpenObject(t.Context(), s.url(fmt.Sprint("bucket", i%2), fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
	}
	store, err := Open(t.Context(), s.url("store", ""))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if _, err := store.Get(t.Context(), "a", 10); err != nil || fetches.Load() != 2 {
		t.Errorf("credentials were fetched %d times, want once and once more for the expired ones: %v", fetches.Load(), err)
	}
}
