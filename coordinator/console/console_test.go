package console

import (
	"compress/gzip"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/httpapi"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/edit"
)

// fakeLeader accepts one login code, once.
type fakeLeader struct {
	grpc.ClientConnInterface
	code string
}

func (l *fakeLeader) Invoke(ctx context.Context, _ string, args, reply any, _ ...grpc.CallOption) error {
	if _, ok := args.(*weirv1.GetCallerRequest); ok {
		if sent, _ := metadata.FromOutgoingContext(ctx); sent.Get(control.AuthorizationKey)[0] != "Bearer as k3j2h1g4" {
			return status.Error(codes.Unauthenticated, "this token does not count")
		}
		return nil
	}
	if args.(*weirv1.UseLoginRequest).Code != l.code {
		return status.Error(codes.NotFound, "this code was used")
	}
	l.code = ""
	reply.(*weirv1.UseLoginResponse).User = "ada"
	return nil
}

const script = "assets/index-1a2b.js"

// newTestConsole returns a console in front of an API that responds with the caller's name.
func newTestConsole(code string) http.Handler {
	files := fstest.MapFS{
		"index.html": {Data: []byte("<!doctype html><title>Weir</title>")}, "icon.svg": {Data: []byte("<svg/>")},
		script: {Data: []byte(strings.Repeat("const a = 1\n", 1000))},
	}
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(httpapi.Authorization) != "Bearer secret" {
			httpapi.WriteError(w, http.StatusUnauthorized, "unauthenticated", "a token is required")
			return
		}
		_, _ = io.WriteString(w, "api for "+r.Header.Get(httpapi.UserHeader))
	})
	return New(Config{
		Files: files, Token: "secret", Leader: &fakeLeader{code: code}, Secure: func(*http.Request) bool { return false },
		Bearer: func(token string, _ time.Time) string { return "as " + token },
	}, api)
}

const host = "127.0.0.1:7070"

func send(h http.Handler, method, target, body string, header ...string) *http.Response {
	r := httptest.NewRequest(method, "http://"+host+target, strings.NewReader(body))
	if body != "" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	if name := r.Header.Get("Host"); name != "" {
		r.Host = name
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

func textOf(t *testing.T, r *http.Response) string {
	t.Helper()
	content, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func TestLoginCodeSetsSessionCookie(t *testing.T) {
	h := newTestConsole("once")
	in := send(h, "GET", "/login?code=once&to=/runs/7?tab=log%23L120", "")
	if in.StatusCode != http.StatusSeeOther || in.Header.Get("Location") != "/runs/7?tab=log#L120" || len(in.Cookies()) != 1 {
		t.Fatalf("%s, to %q", in.Status, in.Header.Get("Location"))
	}
	cookie := in.Cookies()[0]
	if !cookie.HttpOnly || cookie.SameSite != http.SameSiteStrictMode {
		t.Errorf("cookie is not HttpOnly and SameSite=Strict: %v", cookie)
	}
	session := cookie.Name + "=" + cookie.Value
	for name, other := range map[string]http.Handler{"the same coordinator": h, "another one, or the same after a restart": newTestConsole("")} {
		if text := textOf(t, send(other, "GET", "/api/v1/runs", "", "Cookie", session)); text != "api for ada" {
			t.Errorf("%s: got %q", name, text)
		}
	}

	if reused := send(h, "GET", "/login?code=once", ""); reused.StatusCode != http.StatusForbidden || !strings.Contains(textOf(t, reused), "this code was used") {
		t.Errorf("the second browser: %s", reused.Status)
	}
	if reloaded := send(h, "GET", "/login?code=once", "", "Cookie", session); reloaded.StatusCode != http.StatusSeeOther {
		t.Errorf("the first browser again: %s", reloaded.Status)
	}
	out := send(h, "POST", "/logout", "", "Cookie", session, "Origin", "http://"+host)
	if cookies := out.Cookies(); len(cookies) != 1 || cookies[0].Name != cookie.Name || cookies[0].MaxAge >= 0 {
		t.Errorf("cookies after logout: %v", cookies)
	}
}

func TestRevokedSessionDoesNotRedirect(t *testing.T) {
	h, expiry := newTestConsole(""), time.Now().Add(time.Hour)
	login := func(token string) *http.Response {
		cookie := newSigner("secret").cookie(session{"anna", expiry, token}, time.Now())
		return send(h, "GET", "/login?to=/runs", "", "Cookie", cookie.Name+"="+cookie.Value)
	}
	if response := login("k3j2h1g4"); response.StatusCode != http.StatusSeeOther {
		t.Errorf("with a valid token: %s", response.Status)
	}
	response := login("removed1")
	if text := textOf(t, response); response.StatusCode != http.StatusOK || !strings.Contains(text, "you were logged out") {
		t.Errorf("with a revoked token: %s, %s", response.Status, text)
	}
	if left := response.Cookies(); len(left) != 1 || left[0].MaxAge >= 0 {
		t.Errorf("cookie was not deleted: %v", left)
	}
}

func TestLoginFormInputs(t *testing.T) {
	for name, c := range map[string]struct{ text, user, want string }{
		"a code":             {" once\n", "", "api for ada"},
		"the whole address":  {"http://" + host + "/login?code=once", "", "api for ada"},
		"the token":          {"secret", "bob", "api for bob"},
		"something else":     {"secre", "", ""},
		"nothing":            {"", "", ""},
		"a script as a name": {"secret", "<script>", "api for <script>"},
	} {
		h := newTestConsole("once")
		form := url.Values{"code": {c.text}, "user": {c.user}}.Encode()
		in := send(h, "POST", "/login", form, "Origin", "http://"+host)
		if c.want == "" {
			if len(in.Cookies()) != 0 {
				t.Errorf("%s: login succeeded", name)
			}
			continue
		}
		if len(in.Cookies()) != 1 {
			t.Errorf("%s: %s", name, in.Status)
			continue
		}
		if text := textOf(t, send(h, "GET", "/api/v1/me", "", "Cookie", in.Cookies()[0].Name+"="+in.Cookies()[0].Value)); text != c.want {
			t.Errorf("%s: %q", name, text)
		}
	}
}

func TestCookieRequiresSameOrigin(t *testing.T) {
	h, cookieSigner := newTestConsole(""), newSigner("secret")
	session := cookieSigner.name() + "=" + cookieSigner.encode(session{user: "ada", expiry: time.Now().Add(time.Hour)})
	const sameOrigin = "http://" + host
	for name, c := range map[string]struct {
		method, target string
		header         []string
		code           int
	}{
		"same-origin GET":                  {"GET", "/api/v1/runs", []string{"Sec-Fetch-Site", "same-origin"}, 200},
		"direct navigation":                {"GET", "/api/v1/runs", []string{"Sec-Fetch-Site", "none"}, 200},
		"GET from another port":            {"GET", "/api/v1/runs", []string{"Sec-Fetch-Site", "same-site"}, 403},
		"same-origin POST":                 {"POST", "/api/v1/runs/7/cancel", []string{"Origin", sameOrigin, "Sec-Fetch-Site", "same-origin"}, 200},
		"a browser without fetch metadata": {"POST", "/api/v1/runs/7/cancel", []string{"Origin", sameOrigin}, 200},
		"POST from another port":           {"POST", "/api/v1/runs/7/cancel", []string{"Origin", sameOrigin, "Sec-Fetch-Site", "same-site"}, 403},
		"POST without Origin":              {"POST", "/api/v1/runs/7/cancel", nil, 403},
		"cross-origin login":               {"POST", "/login", []string{"Origin", "http://127.0.0.1:3000"}, 403},
		"cross-origin logout":              {"POST", "/logout", nil, 403},
		"a program with its own token":     {"POST", "/api/v1/runs/7/cancel", []string{httpapi.Authorization, "Bearer secret"}, 200},
		"a program with a wrong token":     {"GET", "/api/v1/runs", []string{httpapi.Authorization, "Bearer guess"}, 401},
		"DNS rebinding":                    {"GET", "/", []string{"Host", "evil.example:7070"}, 421},
	} {
		if got := send(h, c.method, c.target, "", append(c.header, "Cookie", session)...); got.StatusCode != c.code {
			t.Errorf("%s: %s, want %d", name, got.Status, c.code)
		}
	}
	if got := send(h, "GET", "/api/v1/runs", ""); got.StatusCode != http.StatusUnauthorized {
		t.Errorf("without a cookie: %s", got.Status)
	}
}

func TestForgedAndExpiredSessionsAreRejected(t *testing.T) {
	now := time.Unix(1e9, 0)
	cookieSigner := newSigner("secret")
	valid := cookieSigner.encode(session{user: "ada.1", expiry: now.Add(time.Hour)})
	if sess, ok := cookieSigner.decode(valid, now); !ok || sess.user != "ada.1" {
		t.Fatalf("decode(%q) = %v, %v", valid, sess, ok)
	}
	user, rest, _ := strings.Cut(valid, ".")
	for name, value := range map[string]string{
		"another cluster's": newSigner("other").encode(session{user: "ada", expiry: now.Add(time.Hour)}), "one that is over": cookieSigner.encode(session{user: "ada", expiry: now}),
		"another user": user + "x." + rest, "empty": "", "no signature": user, "dots": "..", "longer": edit.First(valid, ".1", ".9"),
	} {
		if sess, ok := cookieSigner.decode(value, now); ok {
			t.Errorf("%s: accepted as %v", name, sess)
		}
	}
	if cookieSigner.name() == newSigner("other").name() {
		t.Error("two clusters on one host overwrite each other's cookies")
	}
}

func TestSafeRedirect(t *testing.T) {
	for to, want := range map[string]string{
		"/runs?filter=a%20b": "/runs?filter=a%20b", "/compare?runs=7,8#x": "/compare?runs=7,8#x", "": "/", "runs": "/", "//evil.example": "/",
		"/\\evil.example": "/", "https://evil.example/": "/", "javascript:alert(1)": "/", "/\t/evil.example": "/", "/%zz": "/",
	} {
		if got := safeRedirect(to); got != want {
			t.Errorf("safeRedirect(%q) = %q, want %q", to, got, want)
		}
	}
}

func TestFiles(t *testing.T) {
	h := newTestConsole("")
	for target, want := range map[string]struct {
		code               int
		kind, cacheControl string
	}{
		"/":                        {200, "text/html", "no-cache"},
		"/runs/7?tab=log":          {200, "text/html", "no-cache"},
		"/models/digits.v2":        {200, "text/html", "no-cache"},
		"/icon.svg":                {200, "image/svg+xml", "no-cache"},
		"/" + script:               {200, "text/javascript", "immutable"},
		"/assets/of-yesterday.js":  {404, "text/plain", ""},
		"/assets":                  {200, "text/html", "no-cache"},
		"/login":                   {200, "text/html", "no-store"},
		"/login.css":               {200, "text/css", "no-cache"},
		"/%2e%2e/%2e%2e/etc/hosts": {200, "text/html", "no-cache"},
	} {
		got := send(h, "GET", target, "")
		if got.StatusCode != want.code || !strings.HasPrefix(got.Header.Get("Content-Type"), want.kind) || !strings.Contains(got.Header.Get("Cache-Control"), want.cacheControl) {
			t.Errorf("%s: %s %v", target, got.Status, got.Header)
		}
		if policy := got.Header.Get("Content-Security-Policy"); !strings.Contains(policy, "script-src 'self';") || !strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%s: policy is too permissive: %q", target, policy)
		}
	}

	gzipped := send(h, "GET", "/"+script, "", "Accept-Encoding", "gzip, br")
	gzipReader, err := gzip.NewReader(gzipped.Body)
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(gzipReader)
	if err != nil || string(content) != textOf(t, send(h, "GET", "/"+script, "")) {
		t.Errorf("the compressed script differs: %v", err)
	}
	etag := gzipped.Header.Get("ETag")
	if again := send(h, "GET", "/"+script, "", "If-None-Match", etag); again.StatusCode != http.StatusNotModified {
		t.Errorf("conditional request: %s", again.Status)
	}
}
