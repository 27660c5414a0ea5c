package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"gocloud.dev/blob/memblob"

	weirblob "github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// serveObject starts a stand-in for S3, and returns the URL of an object in it.
func serveObject(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // Responding before the body is read would cause a different error.
		handler(w, r)
	}))
	t.Cleanup(server.Close)
	setCloudVariables(t, "AWS_ACCESS_KEY_ID=x AWS_SECRET_ACCESS_KEY=x")
	return "s3://data/a.csv?use_path_style=true&region=us-east-1&endpoint=" + server.URL
}

// refuse sends an error as S3 does. For a HEAD request, net/http drops the body.
func refuse(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, `<?xml version="1.0" encoding="UTF-8"?><Error><Code>%s</Code><Message>%s</Message></Error>`, code, message)
}

func publishTo(t *testing.T, url string) error {
	store := cas.New(&bucket{objects: memblob.OpenBucket(nil)})
	ref, err := store.Put(t.Context(), []byte("x\n1\n"))
	if err != nil {
		t.Fatal(err)
	}
	return (*Policy)(nil).Publish(t.Context(), url, store, ref.Digest, func(context.Context) error { return nil })
}

func TestPermanentErrorsNameTheirCause(t *testing.T) {
	for _, c := range []struct {
		status              int
		code, message, want string
	}{
		{301, "PermanentRedirect", "The bucket you are attempting to access must be addressed using the specified endpoint.", "region=eu-west-1"},
		{400, "AuthorizationHeaderMalformed", "the region 'us-east-1' is wrong; expecting 'eu-west-1'", "region=eu-west-1"},
		{400, "ExpiredToken", "The provided token has expired.", "session token has expired"},
		{403, "RequestTimeTooSkewed", "The difference between the request time and the current time is too large.", "clock"},
		{501, "NotImplemented", "A header you provided implies functionality that is not implemented", "does not implement"},
	} {
		var requests atomic.Int32
		url := serveObject(t, func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
			refuse(w, c.status, c.code, c.message)
		})
		check := func(call string, err, class error, maxRequests int32) {
			n := requests.Swap(0)
			if c.code == "ExpiredToken" {
				maxRequests += 2 // The SDK renews its credentials, and tries twice more.
			}
			if !errors.Is(err, class) || !strings.Contains(err.Error(), c.want) || n > maxRequests {
				t.Errorf("%s, %s: got %v after %d requests, want %q", c.code, call, err, n, c.want)
			}
		}
		var p *Policy
		_, err := p.OpenObject(t.Context(), url)
		check("stat", err, weirblob.ErrRefused, 2)
		_, _, err = p.open(t.Context(), url, true)
		check("read", err, weirblob.ErrRefused, 1)
		_, err = p.Find(t.Context(), strings.ReplaceAll(url, "a.csv", "*"))
		check("list", err, weirblob.ErrRefused, 1)
		check("publish", publishTo(t, url), fs.ErrPermission, 2)
		store, err := Open(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		check("put", store.Put(t.Context(), "a", nil), weirblob.ErrRefused, 1)
		_, err = store.Touch(t.Context(), "a")
		check("touch", err, weirblob.ErrRefused, 2)
	}
}

func TestReplacingAnObject(t *testing.T) {
	for _, c := range []struct {
		name, reported, accepted string // the ETag in responses, and the one that If-Match must have
		status                   int
		uploads                  int32
		problem                  string
	}{
		{"standard", `"e"`, `"e"`, 412, 1, ""},
		{"only without quotes", `"e"`, `e`, 412, 2, ""},
		{"only with quotes", `e`, `"e"`, 412, 2, ""},
		{"neither form", `"e"`, "none", 412, 2, "rejects If-Match"},
		{"not implemented", `"e"`, "none", 501, 1, "conditional writes"},
		{"unreadable", "", "none", 412, 1, "may not read it"},
	} {
		var uploads atomic.Int32
		err := publishTo(t, serveObject(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodPut:
				uploads.Add(1)
				if r.Header.Get("If-Match") != c.accepted {
					refuse(w, c.status, strings.ReplaceAll(http.StatusText(c.status), " ", ""), "")
				}
			case c.reported == "":
				refuse(w, http.StatusForbidden, "AccessDenied", "Access Denied")
			default:
				w.Header().Set("ETag", c.reported)
			}
		}))
		isExpected := err == nil
		if c.problem != "" { // Steps do not retry after fs.ErrPermission.
			isExpected = errors.Is(err, fs.ErrPermission) && strings.Contains(err.Error(), c.problem)
		}
		if !isExpected || uploads.Load() != c.uploads {
			t.Errorf("%s: got %v after %d uploads, want %q after %d", c.name, err, uploads.Load(), c.problem, c.uploads)
		}
	}
}
