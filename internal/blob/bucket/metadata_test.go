package bucket

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
)

// fakeMetadata is a fake EC2 instance metadata service on loopback that records its requests.
type fakeMetadata struct {
	mu       sync.Mutex // guards requests
	requests []string
}

func (m *fakeMetadata) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	m.requests = append(m.requests, r.URL.Path)
	m.mu.Unlock()
	switch path := r.URL.Path; {
	case strings.HasSuffix(path, "/api/token"):
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "600")
		fmt.Fprint(w, "token")
	case strings.HasSuffix(path, "/instance-identity/document"):
		fmt.Fprint(w, `{"region": "eu-north-1"}`)
	case strings.HasSuffix(path, "/security-credentials/"):
		fmt.Fprint(w, "role")
	case strings.HasSuffix(path, "/security-credentials/role"):
		fmt.Fprint(w, `{"Code": "Success", "AccessKeyId": "made", "SecretAccessKey": "up", "Token": "t", "Expiration": "2100-01-01T00:00:00Z"}`)
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

// clearAWSConfig removes credentials and region from the environment, and directs metadata requests to m.
func clearAWSConfig(t *testing.T, m *fakeMetadata, disabled string) {
	t.Helper()
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.URL) // Set first, so that no request reaches the real address.
	t.Setenv("HOME", t.TempDir())
	for _, name := range []string{
		"AWS_PROFILE", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION", "AWS_DEFAULT_REGION",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_WEB_IDENTITY_TOKEN_FILE",
	} {
		t.Setenv(name, "")
	}
	t.Setenv(metadataVariable, disabled)
}

func TestInstanceMetadataIsOptIn(t *testing.T) {
	store := httptest.NewServer(http.NotFoundHandler())
	defer store.Close()
	open := func() error {
		_, err := (*Policy)(nil).OpenObject(t.Context(), "s3://days/a.csv?use_path_style=true&region=any&endpoint="+store.URL)
		return err
	}
	t.Run("by default", func(t *testing.T) {
		var m fakeMetadata
		clearAWSConfig(t, &m, "")
		err := open()
		_, regionErr := Open(t.Context(), "s3://days")
		if len(m.requests) > 0 {
			t.Errorf("unexpected metadata requests: %v", m.requests)
		}
		if err == nil || !strings.Contains(err.Error(), "no credentials") {
			t.Errorf("without credentials: %v", err)
		}
		if regionErr == nil || !strings.Contains(regionErr.Error(), "AWS_REGION") {
			t.Errorf("without a region: %v", regionErr)
		}
	})
	t.Run("when enabled", func(t *testing.T) {
		var m fakeMetadata
		clearAWSConfig(t, &m, "false")
		if err := open(); err == nil || strings.Contains(err.Error(), "no credentials") {
			t.Errorf("with the credentials of the role: %v", err)
		}
		if region, err := findRegion(t.Context(), "", true); region != "eu-north-1" || err != nil {
			t.Errorf("the region is %q, %v", region, err)
		}
	})
}

// Some stores reject the checksums that the SDK adds to every write. A URL parameter disables them.
func TestChecksumsCanBeDisabled(t *testing.T) {
	strict := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // Responding before the body is read would cause a different error.
		for name := range r.Header {
			if strings.HasPrefix(name, "X-Amz-Checksum-") || strings.HasPrefix(name, "X-Amz-Sdk-Checksum") || name == "X-Amz-Trailer" {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
		}
	}))
	defer strict.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "x")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "x")
	for setting, wantOK := range map[string]bool{"": false, "&request_checksum_calculation=when_required": true} {
		store, err := Open(t.Context(), "s3://b?use_path_style=true&region=any&endpoint="+strict.URL+setting)
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Put(t.Context(), "a", []byte("x")); (err == nil) != wantOK {
			t.Errorf("with %q: %v", setting, err)
		}
		store.Close()
	}
	if os.Getenv(metadataVariable) == "" {
		t.Error("the metadata service was not disabled for the SDK")
	}
}

func TestWritesAskForTheEncryptionOfTheURL(t *testing.T) {
	headers := make(chan http.Header, 1)
	url := serveObject(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // Responding before the body is read would cause an error.
		headers <- r.Header
	})
	for options, want := range map[string]string{"": " ", "&ssetype=aes256": "AES256 ", "&ssetype=aws:kms&kmskeyid=key": "aws:kms key"} {
		store, err := Open(t.Context(), url+options)
		if err == nil {
			err = errors.Join(store.Put(t.Context(), "a", []byte("x")), store.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		sent := <-headers
		if got := sent.Get("X-Amz-Server-Side-Encryption") + " " + sent.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"); got != want {
			t.Errorf("with %q: got %q, want %q", options, got, want)
		}
	}
}
