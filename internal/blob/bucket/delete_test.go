package bucket

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"

	weirblob "github.com/weir-ml/weir/internal/blob"
)

// deletingServer is a stand-in for the deletions of S3.
type deletingServer struct {
	// status, if set, is the response to every batch. A batch reports an error for the key flaky, and the key locked is never deleted.
	status        int
	flaky, locked string

	mu               sync.Mutex // guards the fields below
	deleted          map[string]bool
	batches, singles int
}

func (s *deletingServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // A short body fails the checksum.
	s.mu.Lock()
	defer s.mu.Unlock()
	switch key := strings.TrimPrefix(r.URL.Path, "/data/"); {
	case r.Method == http.MethodPost:
		s.batches++
		s.deleteBatch(w, body, r.Header.Get("Content-MD5"))
	case r.Method == http.MethodDelete && key == s.locked:
		refuse(w, http.StatusForbidden, "AccessDenied", "Access Denied")
	case r.Method == http.MethodDelete:
		s.singles++
		s.deleted[key] = true
	}
}

func (s *deletingServer) deleteBatch(w http.ResponseWriter, body []byte, sum string) {
	var request struct{ Object []struct{ Key string } }
	want := md5.Sum(body)
	switch {
	case s.status != 0:
		refuse(w, s.status, "Unsupported", "")
	case sum != base64.StdEncoding.EncodeToString(want[:]), xml.Unmarshal(body, &request) != nil, len(request.Object) > 1000:
		refuse(w, http.StatusBadRequest, "InvalidRequest", "")
	default:
		fmt.Fprint(w, "<DeleteResult>")
		for _, o := range request.Object {
			if o.Key == s.flaky || o.Key == s.locked {
				fmt.Fprintf(w, "<Error><Key>%s</Key><Code>InternalError</Code></Error>", o.Key)
			} else {
				s.deleted[o.Key] = true
				fmt.Fprintf(w, "<Deleted><Key>%s</Key></Deleted>", o.Key)
			}
		}
		fmt.Fprint(w, "</DeleteResult>")
	}
}

func TestDeletesInBatches(t *testing.T) {
	setCloudVariables(t, "AWS_ACCESS_KEY_ID=x AWS_SECRET_ACCESS_KEY=x")
	for name, c := range map[string]struct {
		server                 *deletingServer
		keys, batches, singles int
	}{
		"a request has a thousand keys":      {new(deletingServer), 1002, 3, 0},
		"a key with an error is retried":     {&deletingServer{flaky: "outer/weir/k/2"}, 4, 2, 1},
		"a key that remains is an error":     {&deletingServer{locked: "outer/weir/k/2"}, 4, 2, 0},
		"the server does not implement them": {&deletingServer{status: http.StatusNotImplemented}, 4, 1, 4},
		"the server rejects the checksum":    {&deletingServer{status: http.StatusBadRequest}, 4, 1, 4},
	} {
		t.Run(name, func(t *testing.T) {
			s := c.server
			s.deleted = make(map[string]bool)
			server := httptest.NewServer(s)
			defer server.Close()
			store, err := Open(t.Context(), "s3://data/weir?prefix=outer/&use_path_style=true&region=us-east-1&endpoint="+server.URL)
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			transport := store.(*bucket).batches.client.Options().HTTPClient.(*awshttp.BuildableClient).GetTransport()
			if transport.MaxIdleConnsPerHost < weirblob.ConcurrentDeletes {
				t.Errorf("the client keeps only %d connections", transport.MaxIdleConnsPerHost)
			}
			var keys []string
			for i := range c.keys {
				keys = append(keys, fmt.Sprint("k/", i))
			}
			if err := weirblob.DeleteKeys(t.Context(), store, keys[:1]); err != nil {
				t.Fatal(err)
			}
			err = weirblob.DeleteKeys(t.Context(), store, keys[1:])
			if (err != nil) != (s.locked != "") || (err != nil && (!IsAccessError(err) || !strings.Contains(err.Error(), "k/2"))) {
				t.Errorf("got the error %v", err)
			}
			for _, key := range keys {
				key = "outer/weir/" + key
				if s.deleted[key] == (key == s.locked) {
					t.Errorf("%s: deleted is %v", key, s.deleted[key])
				}
			}
			if s.batches != c.batches || s.singles != c.singles {
				t.Errorf("got %d batches and %d single deletions, want %d and %d", s.batches, s.singles, c.batches, c.singles)
			}
		})
	}
}
