//go:build clouds

package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"google.golang.org/api/option"

	weirblob "github.com/weir-ml/weir/internal/blob"
)

// serveClouds starts a server, and makes it the endpoint and the metadata service of both clouds.
func serveClouds(t *testing.T, variables string, handler http.HandlerFunc) *httptest.Server {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	host := server.Listener.Addr().String()
	setCloudVariables(t, fmt.Sprintf(`STORAGE_EMULATOR_HOST=%s GCE_METADATA_HOST=%[1]s
		AZURE_STORAGE_ACCOUNT=account AZURE_STORAGE_DOMAIN=%[1]s AZURE_STORAGE_PROTOCOL=http
		IDENTITY_ENDPOINT=http://%[1]s/identity IDENTITY_HEADER=made-up %s`, host, variables))
	return server
}

func TestErrorClassesOfOtherClouds(t *testing.T) {
	for _, base := range []string{"gs://data", "azblob://data"} {
		for status, want := range map[int]error{
			http.StatusUnauthorized: fs.ErrPermission, http.StatusForbidden: fs.ErrPermission, http.StatusNotFound: weirblob.ErrNotFound,
			http.StatusTooManyRequests: weirblob.ErrUnavailable, http.StatusServiceUnavailable: weirblob.ErrUnavailable, http.StatusBadRequest: nil,
		} {
			t.Run(fmt.Sprint(base[:2], status), func(t *testing.T) {
				serveClouds(t, "AZURE_STORAGE_KEY=bWFkZS11cA==", func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body) // Responding before the body is read would cause a different error.
					w.WriteHeader(status)
				})
				store, err := Open(t.Context(), base)
				if err != nil {
					t.Fatal(err)
				}
				_, err = store.Get(t.Context(), "a", 1)
				for _, class := range []error{fs.ErrPermission, weirblob.ErrNotFound, weirblob.ErrUnavailable} {
					if err == nil || errors.Is(err, class) != (class == want) || strings.Contains(err.Error(), "\n") {
						t.Fatalf("Get: %v, want one line of class %v", err, want)
					}
				}
				if want == weirblob.ErrUnavailable {
					return
				}
				if err := store.Delete(t.Context(), "a"); (err == nil) != (want == weirblob.ErrNotFound) {
					t.Errorf("Delete: %v", err)
				}
				if err := store.Put(t.Context(), "a", []byte("x")); err == nil || IsAccessError(err) != (want == fs.ErrPermission) {
					t.Errorf("Put: %v, want class %v", err, want)
				}
				_, openErr := (*Policy)(nil).OpenObject(t.Context(), base+"/a")
				_, findErr := (*Policy)(nil).Find(t.Context(), base+"/*")
				for _, err := range []error{openErr, findErr} {
					if IsAccessError(err) != (want == fs.ErrPermission) || strings.Contains(fmt.Sprint(err), "no such bucket") != (want == weirblob.ErrNotFound) {
						t.Errorf("input: %v, want class %v", err, want)
					}
				}
			})
		}
	}
}

func TestOtherCloudsKeepSecretsAndLookupFailures(t *testing.T) {
	serveClouds(t, "AZURE_STORAGE_SAS_TOKEN=sig=secret", http.NotFound)
	dial := azureConnections.DialContext
	defer func() { googleConnections.DialContext, azureConnections.DialContext = dial, dial }()
	azureConnections.DialContext = func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.DNSError{Err: "no such host", Name: "account", IsNotFound: true}
	}
	googleConnections.DialContext = azureConnections.DialContext
	for _, base := range []string{"gs://data", "azblob://data"} {
		store, err := Open(t.Context(), base)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := store.Get(t.Context(), "a", 1); !errors.Is(err, weirblob.ErrUnavailable) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s without DNS: %v", base, err)
		}
	}
	azureConnections.DialContext = func(context.Context, string, string) (net.Conn, error) { return nil, io.ErrClosedPipe }
	if _, err := (*Policy)(nil).OpenObject(t.Context(), "azblob://data/a"); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("without a connection: %v", err)
	}
}

// readGoogle reads an object with the client for the real service, which is directed to a server of the test.
func readGoogle(ctx context.Context, server *httptest.Server, rawURL string) error {
	u, err := url.Parse(rawURL)
	if err != nil {
		return err
	}
	objects, err := openGoogle(ctx, u, option.WithEndpoint(server.URL+"/storage/v1/"))
	if err == nil {
		_, err = (&bucket{objects: objects}).Get(ctx, "a", 1)
	}
	return err
}

func TestOtherMetadataIsOptIn(t *testing.T) {
	var queries atomic.Int32
	var authorization atomic.Value
	server := serveClouds(t, "STORAGE_EMULATOR_HOST= GCP_STORAGE_GO_ENABLE_OTEL_METRICS=true", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/computeMetadata") || r.URL.Path == "/identity" {
			queries.Add(1)
			fmt.Fprint(w, `{"access_token": "machine", "token_type": "Bearer", "expires_in": 3600}`)
			return
		}
		authorization.Store(r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusNotFound)
	})
	_, azureErr := Open(t.Context(), "azblob://data")
	for variable, err := range map[string]error{googleMetadataVariable: readGoogle(t.Context(), server, "gs://data"), azureIdentityVariable: azureErr} {
		if !errors.Is(err, ErrNoCredentials) || !IsAccessError(err) || !strings.Contains(err.Error(), variable) {
			t.Errorf("without credentials: %v, want advice on %s", err, variable)
		}
	}
	if err := readGoogle(t.Context(), server, "gs://data?anonymous=true"); !errors.Is(err, weirblob.ErrNotFound) || queries.Load() != 0 {
		t.Fatalf("anonymous read: %v, after %d metadata requests", err, queries.Load())
	}

	t.Setenv(googleMetadataVariable, "false")
	readErr := readGoogle(t.Context(), server, "gs://data")
	if authorization.Load() != "Bearer machine" {
		t.Errorf("with Google's metadata service: sent %q, %v", authorization.Load(), readErr)
	}
	t.Setenv(azureIdentityVariable, "ManagedIdentityCredential")
	identity, err := findAzureIdentity()
	if err != nil {
		t.Fatal(err)
	}
	// The SDK sends tokens only over TLS, so this asks for the token itself.
	if token, err := identity.GetToken(t.Context(), policy.TokenRequestOptions{Scopes: []string{"storage/.default"}}); token.Token != "machine" {
		t.Errorf("with a managed identity: token %q, %v", token.Token, err)
	}
}

func TestGoogleKeyIsExchangedOnce(t *testing.T) {
	var exchanges, others atomic.Int32
	server := serveClouds(t, "STORAGE_EMULATOR_HOST=", func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/token" && r.FormValue("refresh_token") == "valid":
			exchanges.Add(1)
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, `{"access_token": "key", "token_type": "Bearer", "expires_in": 3600}`)
		case r.URL.Path == "/token":
			http.Error(w, "invalid_grant", http.StatusBadRequest)
		case r.Header.Get("Authorization") == "Bearer key":
			w.WriteHeader(http.StatusNotFound)
		default:
			others.Add(1)
		}
	})
	const key = `{"type": "authorized_user", "client_id": "a", "client_secret": "b", "refresh_token": %q, "token_uri": "%s/token"}`
	t.Setenv(googleKeyVariable, fmt.Sprintf(key, "valid", server.URL))
	for _, base := range []string{"gs://one", "gs://two"} {
		if err := readGoogle(t.Context(), server, base); !errors.Is(err, weirblob.ErrNotFound) {
			t.Errorf("%s: %v", base, err)
		}
	}
	if exchanges.Load() != 1 || others.Load() != 0 {
		t.Errorf("%d token requests and %d requests without the token, want 1 and 0", exchanges.Load(), others.Load())
	}
	for _, invalid := range []string{fmt.Sprintf(key, "revoked", server.URL), "/path/of/a/key"} {
		t.Setenv(googleKeyVariable, invalid)
		if err := readGoogle(t.Context(), server, "gs://one"); !IsAccessError(err) {
			t.Errorf("with the key %s: %v, want an access error", invalid, err)
		}
	}
}

func TestURLsCannotSelectAServer(t *testing.T) {
	server := serveClouds(t, "AZURE_STORAGE_SAS_TOKEN=sig=secret", func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("unexpected request %s", r.URL)
		w.WriteHeader(http.StatusBadRequest)
	})
	anywhere, team := &Policy{AnyEndpoint: true}, &Policy{Credentials: &Credentials{AccessKeyID: "a", SecretAccessKey: "b"}}
	for _, c := range []struct {
		policy    *Policy
		url, want string
	}{
		{anywhere, "azblob://data/a?domain=" + server.Listener.Addr().String(), `"domain" is not supported`},
		{anywhere, "azblob://data/a?storage_account=a.b/", "invalid storage_account"},
		{anywhere, "azblob://data/a?storage_account=other", "no credentials"},
		{anywhere, "gs://data/a?private_key_path=key", `"private_key_path" is not supported`},
		{anywhere, "gs://data/a?universe_domain=localhost", `"universe_domain" is not supported`},
		{&Policy{Open: true}, "azblob://data/a?storage_account=other", "allow-list"},
		{team, "gs://data/a", "only for S3"},
	} {
		if _, err := c.policy.OpenObject(t.Context(), c.url); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.url, err, c.want)
		}
	}
}

// These are the addresses that release 1.2.0 uses. The test sends no request.
func TestAzureEndpointsOfTheEnvironment(t *testing.T) {
	for variables, want := range map[string]string{
		"":                                   "https://account.blob.core.windows.net/data?sig=s",
		"AZURE_STORAGE_DOMAIN=stack.invalid": "https://account.stack.invalid/data?sig=s",
		"AZURE_STORAGE_DOMAIN=stack.invalid AZURE_STORAGE_PROTOCOL=http":            "http://account.stack.invalid/data?sig=s",
		"AZURE_STORAGE_DOMAIN=localhost:10000":                                      "https://localhost:10000/account/data?sig=s",
		"AZURE_STORAGE_DOMAIN=azurite.invalid AZURE_STORAGE_IS_LOCAL_EMULATOR=true": "https://azurite.invalid/account/data?sig=s",
		"AZURE_STORAGE_DOMAIN=cdn.invalid AZURE_STORAGE_IS_CDN=true":                "https://cdn.invalid/data?sig=s",
	} {
		t.Run(variables, func(t *testing.T) {
			setCloudVariables(t, "AZURE_STORAGE_ACCOUNT=account AZURE_STORAGE_SAS_TOKEN=sig=s "+variables)
			client, err := newAzureClient("", "data")
			if err != nil {
				t.Fatal(err)
			}
			if client.URL() != want {
				t.Errorf("got %s, want %s", client.URL(), want)
			}
		})
	}
}

func TestEncodedObjectsAreReadAsStored(t *testing.T) {
	const stored = "compressed bytes"
	serveClouds(t, "AZURE_STORAGE_KEY=bWFkZS11cA==", func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/account/") && r.Header.Get("Accept-Encoding") != "gzip" {
			fmt.Fprint(w, "what Google Cloud Storage decompresses")
			return
		}
		w.Header().Set("Content-Encoding", "gzip")
		http.ServeContent(w, r, "", time.Now(), strings.NewReader(stored))
	})
	for _, name := range []string{"gs://data/a", "azblob://data/a"} {
		if _, head, err := (*Policy)(nil).open(t.Context(), name, true); string(head) != stored {
			t.Errorf("%s: read %q, %v", name, head, err)
		}
	}
}

func TestAzureRepeatsADiscardedUpload(t *testing.T) {
	var commits atomic.Int32
	serveClouds(t, "AZURE_STORAGE_KEY=bWFkZS11cA==", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // Responding before the body is read would cause a different error.
		if r.URL.Query().Get("comp") == "blocklist" && commits.Add(1) == 1 {
			w.Header().Set("X-Ms-Error-Code", "InvalidBlockList")
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		w.WriteHeader(http.StatusCreated)
	})
	store, err := Open(t.Context(), "azblob://data")
	if err == nil {
		err = store.Put(t.Context(), "a", make([]byte, 9<<20))
	}
	if err != nil || commits.Load() != 2 {
		t.Errorf("%v after %d commits, want success after 2", err, commits.Load())
	}
}

func TestOtherCloudsSendHealthPings(t *testing.T) {
	for name, transport := range map[string]*http.Transport{"Google": googleConnections, "Azure": azureConnections} {
		if transport.HTTP2 == nil || transport.HTTP2.SendPingTimeout == 0 {
			t.Errorf("%s: idle connections are not checked", name)
		}
	}
}

func TestOtherCloudsNameTheCause(t *testing.T) {
	for _, c := range []struct{ url, element, text, want string }{
		{"azblob://data", "AuthenticationErrorDetail", "Signature not valid in the specified time frame", "time frame"},
		{"azblob://data", "AuthenticationErrorDetail", "Request date header too old: 'Fri, 20 Nov 2026'", "date header too old"},
		{"azblob://data", "AuthenticationErrorDetail", "Signature did not match. String to sign used was r", "the signature does not match"},
		{"gs://data", "Message", "The provided token has expired.", "token has expired"},
	} {
		serveClouds(t, "AZURE_STORAGE_KEY=bWFkZS11cA==", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, "\ufeff<?xml version='1.0' encoding='utf-8'?><Error><Code>AuthenticationFailed</Code><%s>%s</%[1]s></Error>", c.element, c.text)
		})
		if _, err := (*Policy)(nil).OpenObject(t.Context(), c.url+"/a"); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.url, err, c.want)
		}
	}
}
