package notifier

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/edit"
)

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func TestClassify(t *testing.T) {
	now := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		code             int
		retryAfter       string
		failed, rejected bool
		delayMS          uint64
	}{
		{code: 204},
		{code: 400, failed: true, rejected: true},
		{code: 404, failed: true},
		{code: 500, retryAfter: "-1", failed: true},
		{code: 429, retryAfter: "30", failed: true, delayMS: 30_000},
		{code: 503, retryAfter: "Sun, 01 Mar 2026 03:02:00 GMT", failed: true, delayMS: 120_000},
		{code: 503, retryAfter: "Sun, 01 Mar 2026 02:00:00 GMT", failed: true},
	} {
		if got := classify(c.code, c.retryAfter, now); (got.Error != "") != c.failed || got.Rejected != c.rejected || got.RetryAfterMs != c.delayMS {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestErrorsRevealNeitherURLNorResponse(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/hidden/moved":
			http.Redirect(w, r, "/hidden/target", http.StatusTemporaryRedirect)
		case "/hidden/target":
			t.Error("a redirect was followed")
		case "/hidden/abort":
			panic(http.ErrAbortHandler)
		default:
			http.Error(w, "hidden", http.StatusForbidden)
		}
	})
	plain, untrusted := httptest.NewServer(handler), httptest.NewUnstartedServer(handler)
	defer plain.Close()
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	for url, want := range map[string]string{
		plain.URL + "/hidden/moved":                        "redirects are not followed",
		plain.URL + "/hidden/abort":                        "closed without a response",
		plain.URL + "/hidden":                              "HTTP 403 Forbidden",
		untrusted.URL + "/hidden":                          "TLS certificate",
		edit.First(plain.URL, "http", "https") + "/hidden": "does not use TLS",
	} {
		got := post(t.Context(), dialTCP, url, nil, []byte("{}")).Error
		if !strings.Contains(got, want) || strings.Contains(got, "hidden") || strings.Contains(got, "127.0.0.1") {
			t.Errorf("%s: %q, want %q", url, got, want)
		}
	}
}
