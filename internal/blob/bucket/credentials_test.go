package bucket

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// startFakeS3 starts a fake S3 and EC2 metadata server that lists the given buckets as empty and responds to all other
// requests with status. It returns the URL of an object on that server.
func startFakeS3(t *testing.T, status int, buckets ...string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, name := range buckets {
			if r.URL.Path == "/"+name || r.URL.Path == "/"+name+"/" {
				fmt.Fprint(w, `<ListBucketResult></ListBucketResult>`)
				return
			}
		}
		w.WriteHeader(status)
	}))
	t.Cleanup(server.Close)
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.URL)
	for _, name := range []string{"AWS_PROFILE", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		t.Setenv(name, "")
	}
	return "s3://days/a.csv?use_path_style=true&region=any&endpoint=" + server.URL
}

func TestOpenObjectErrors(t *testing.T) {
	for _, c := range []struct {
		name    string
		status  int
		buckets []string
		keys    bool
		message string
		wantErr error
	}{
		{"no credentials", http.StatusNotFound, nil, false, "no credentials for the bucket; set AWS_ACCESS_KEY_ID", ErrNoCredentials},
		{"wrong credentials", http.StatusForbidden, nil, true, "access denied with the credentials in the environment", fs.ErrPermission},
		{"no bucket", http.StatusNotFound, nil, true, "no such bucket: days", fs.ErrNotExist},
		{"no object", http.StatusNotFound, []string{"days"}, true, "file does not exist", fs.ErrNotExist},
	} {
		t.Run(c.name, func(t *testing.T) {
			url := startFakeS3(t, c.status, c.buckets...)
			if c.keys {
				t.Setenv("AWS_ACCESS_KEY_ID", "x")
				t.Setenv("AWS_SECRET_ACCESS_KEY", "x")
			}
			_, err := (*Policy)(nil).OpenObject(t.Context(), url)
			if !errors.Is(err, c.wantErr) || (!strings.HasSuffix(err.Error(), c.message) && !strings.Contains(err.Error(), ": "+c.message)) {
				t.Errorf("%v, want %q", err, c.message)
			}
		})
	}
}

// metadataError mimics the SDK's error for an HTTP status from the metadata service.
type metadataError int

func (e metadataError) Error() string   { return http.StatusText(int(e)) }
func (e metadataError) Service() string { return "ec2imds" }
func (e metadataError) Unwrap() error   { return statusError(e) }

type statusError int

func (e statusError) Error() string       { return http.StatusText(int(e)) }
func (e statusError) HTTPStatusCode() int { return int(e) }

func TestTransientMetadataErrorsAreRetryable(t *testing.T) {
	for status, want := range map[int]bool{http.StatusNotFound: true, http.StatusServiceUnavailable: false, http.StatusTooManyRequests: false} {
		if got := lacksCredentials(fmt.Errorf("get credentials: %w", metadataError(status))); got != want {
			t.Errorf("HTTP %d from the metadata service: %v, want %v", status, got, want)
		}
	}
}
