package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	cloudblob "gocloud.dev/blob"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/blob/proxy"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/test/python"
)

const copySpec = workflowHead + `inputs: {data: {type: file}, to: {type: string}}
steps:
  copy: {operator: transform, restarts: 10, with: {data: "${inputs.data}", to: "${inputs.to}", where: "id >= 0"}}
`

func passAll(*http.Request) s3Fault { return noFault }

// object returns the content of an object, or "" if there is none.
func (p *faultProxy) object(t *testing.T, key string) string {
	t.Helper()
	object, err := (*bucket.Policy)(nil).OpenObject(t.Context(), p.bucketURL(key))
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	var content []byte
	if err == nil {
		content, err = io.ReadAll(object)
	}
	if err != nil {
		t.Errorf("read %s: %v", key, err)
	}
	return string(content)
}

func (p *faultProxy) checkNoIncompleteUploads(t *testing.T) {
	t.Helper()
	objects, err := cloudblob.OpenBucket(t.Context(), p.bucketURL(""))
	var client *s3.Client
	if err != nil || !objects.As(&client) {
		t.Fatal(err)
	}
	defer objects.Close()
	if list, err := client.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: new(bucketName)}); err != nil {
		t.Error(err)
	} else if len(list.Uploads) > 0 {
		t.Errorf("%d incomplete uploads remain", len(list.Uploads))
	}
}

// multipartTable returns a table that is uploaded in three parts.
func multipartTable(word string) string {
	var table strings.Builder
	table.WriteString("id,text\n")
	for id := 0; table.Len() < 17<<20; id++ {
		fmt.Fprintf(&table, "%d,%s\n", id, strings.Repeat(word, 1000))
	}
	return table.String()
}

func TestKilledStepWritesAWholeTableOrNone(t *testing.T) {
	direct := startFaultProxy(t, startS3(t), passAll)
	c := newCluster(t, s3Environment...)
	isCompletion := func(r *http.Request) bool { return r.Method == http.MethodPost && r.URL.Query().Has("uploadId") }
	points := []struct {
		name        string
		matches     func(*http.Request) bool
		takesEffect bool
	}{
		{"before the table is computed", func(r *http.Request) bool { return r.Method == http.MethodHead }, false},
		{"after the upload has begun", func(r *http.Request) bool { return r.Method == http.MethodPost }, true},
		{"between two parts", func(r *http.Request) bool { return r.URL.Query().Get("partNumber") == "2" }, true},
		{"before the completion", isCompletion, false},
		{"after the completion", isCompletion, true},
	}
	dir, previous := t.TempDir(), ""
	spec := writeTestFile(t, filepath.Join(dir, "copy.yaml"), copySpec)
	for i, point := range points {
		table := multipartTable(string(rune('a' + i)))
		var isKilled atomic.Bool
		killer := &faultProxy{Server: httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !point.matches(r) || isKilled.Swap(true) {
				direct.ServeHTTP(w, r)
				return
			}
			want := previous
			if point.takesEffect {
				direct.ServeHTTP(httptest.NewRecorder(), r)
			}
			if point.takesEffect && isCompletion(r) {
				want = table
			}
			if got := direct.object(t, "out/table.csv"); got != want {
				t.Errorf("%s: a reader sees %d bytes, %.20q; want %d, %.20q", point.name, len(got), got, len(want), want)
			}
			c.kill(t, "worker")
			_, _ = io.Copy(io.Discard, r.Body) // The server notices a closed connection only after the body.
			<-r.Context().Done()
		}))}
		record := c.mustSucceed(t, spec, "-p", "data="+writeTestFile(t, filepath.Join(dir, "in.csv"), table), "-p", "to="+killer.bucketURL("out/table.csv"))
		killer.Close()
		if got := direct.object(t, "out/table.csv"); got != table || !isKilled.Load() {
			t.Errorf("%s: killed %v; the bucket has %d of %d bytes: %+v", point.name, isKilled.Load(), len(got), len(table), record)
		}
		direct.checkNoIncompleteUploads(t)
		previous = table
	}
}

// The writers go through a store proxy, as on Kubernetes.
func TestStaleWriterCannotReplaceALaterTable(t *testing.T) {
	var loseResponse atomic.Bool
	p := startFaultProxy(t, startS3(t), func(r *http.Request) s3Fault {
		if r.Method == http.MethodPut && loseResponse.Swap(false) {
			return gatewayTimeout
		}
		return noFault
	})
	ctx := t.Context()
	directory, err := blob.Open(ctx, blob.DirectoryURL(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(rootDir, "store-proxy")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	limits := &weirv1.TaskScope{Team: "ads", Buckets: &weirv1.BucketAccess{Grants: []*weirv1.BucketGrant{
		{Url: p.bucketURL("")}, {Url: p.bucketURL("out"), Write: true},
	}}}
	handler := proxy.Handler(scope.Confined{Store: scope.ForTask(directory, &weirv1.TaskSpec{Scope: limits})}, scope.Buckets(limits, ""), 0)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	defer server.Close()
	client, _ := proxy.Open(proxy.URL(socket))
	defer client.Close()
	store := cas.New(scope.ForTask(client, &weirv1.TaskSpec{Scope: limits}))
	publish := func(key, content string, confirm func(context.Context) error) error {
		w := store.Writer(ctx)
		_, writeErr := io.WriteString(w, content)
		ref, err := w.Close()
		if err := errors.Join(writeErr, err); err != nil {
			t.Fatal(err)
		}
		return scope.Buckets(limits, proxy.URL(socket)).Publish(ctx, p.bucketURL(key), store, ref.Digest, confirm)
	}
	holdsLease, errStale := func(context.Context) error { return nil }, errors.New("stale")
	for key, stale := range map[string]string{"out/small.csv": "stale", "out/large.csv": multipartTable("s")} {
		for _, later := range []string{"the first object", "its replacement"} {
			isReplaced := false
			err := publish(key, stale, func(context.Context) error {
				if isReplaced {
					return errStale
				}
				isReplaced = true // The writer pauses right after the leader has confirmed its lease.
				loseResponse.Store(true)
				return publish(key, later, holdsLease)
			})
			if got := p.object(t, key); !errors.Is(err, errStale) || got != later {
				t.Errorf("%s: got %.20q and %v, want %q", key, got, err, later)
			}
		}
	}
	if err := publish("read-only.csv", "a", holdsLease); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("without a grant to write: %v", err)
	}
	short := multipartTable("t")
	for _, content := range []string{short[:100], short} {
		if err := bucket.Create(ctx, p.bucketURL("short.csv"), strings.NewReader(content), 20<<20); err == nil || p.object(t, "short.csv") != "" {
			t.Errorf("content that ends after %d bytes was published: %v", len(content), err)
		}
	}
	p.checkNoIncompleteUploads(t)
}

func TestWritingToABucketNeedsItsOwnGrant(t *testing.T) {
	var encryption atomic.Value
	p := startFaultProxy(t, startS3(t), func(r *http.Request) s3Fault {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/out/") {
			encryption.Store(r.Header.Get("X-Amz-Server-Side-Encryption"))
		}
		return noFault
	})
	const table = "id,x\n1,a\n"
	c, dir := newCluster(t, s3Environment...), t.TempDir()
	admin, member := teamMember{c, c.environment}, c.addTeam(t, "ann", "ads")
	data := "data=" + p.upload(t, writeTestFile(t, filepath.Join(dir, "in.csv"), table))
	spec := writeTestFile(t, filepath.Join(dir, "copy.yaml"), copySpec)
	submit := func(to string) result { return member.weir(t, "submit", spec, "--watch", "-p", data, "-p", "to="+to) }
	admin.must(t, "admin", "buckets", "open")
	admin.must(t, "admin", "buckets", "allow", p.bucketURL(""))

	to := p.bucketURL("out/a.csv") + "&ssetype=AES256"
	refused := submit(to)
	_, advice, _ := strings.Cut(refused.stderr, "ask an admin to run: weir ")
	advice, _, _ = strings.Cut(advice, "\n")
	if refused.code == 0 || advice == "" || member.weir(t, "run", "show", "last").code == 0 {
		t.Fatalf("a reader was not refused at submission: %+v", refused)
	}
	late := specOf(asJSON(p.bucketURL("data/in.csv")), emit(asJSON(to)),
		`copy: {operator: sql, with: {tables: {t: "${inputs.data}"}, query: "select * from t", to: "${steps.emit.v}"}}`)
	if number, o := member.submit(t, map[string]any{"spec": late}); number == "" || o.allowed || !strings.Contains(o.output, "--write --only-team ads") {
		t.Errorf("a reader was not refused at run time:\n%s", o.output)
	}

	grant := strings.Fields(strings.ReplaceAll(advice, "'", ""))
	admin.must(t, grant...)
	if _, o := member.submit(t, map[string]any{"spec": late}); !o.allowed || p.object(t, "out/a.csv") != table || encryption.Load() != "AES256" {
		t.Errorf("with the grant: encryption %q\n%s", encryption.Load(), o.output)
	}
	for range 2 { // The step cache must not skip the second write.
		encryption.Store("")
		if r := submit(to); r.code != 0 || encryption.Load() != "AES256" {
			t.Errorf("with the grant: encryption %q, %+v", encryption.Load(), r)
		}
	}

	fetched := p.bucketURL("mine/b.csv")
	member.must(t, "run", "fetch", "last", "copy.table", fetched)
	for target, want := range map[string]string{
		fetched: "already exists", p.bucketURL("mine/b.parquet"): "not converted", filepath.Join(dir, "b.csv.gz"): "not converted",
	} {
		if r := member.weir(t, "run", "fetch", "last", "copy.table", target); r.code == 0 || !strings.Contains(r.stderr, want) {
			t.Errorf("fetch to %s: %+v, want %q", target, r, want)
		}
	}

	grant[2] = "revoke"
	if listed := admin.must(t, grant...); submit(to).code == 0 || !strings.Contains(listed, "weir/out") {
		t.Errorf("after the permission to write was revoked:\n%s", listed)
	}
	for _, variable := range s3Environment[:2] {
		name, value, _ := strings.Cut(variable, "=")
		member.must(t, "secret", "set", name, "--file", writeTestFile(t, filepath.Join(dir, name), value))
	}
	if r := submit(p.bucketURL("team/c.csv")); r.code != 0 || p.object(t, "team/c.csv") != table || p.object(t, "mine/b.csv") != table {
		t.Errorf("with the team's credentials: %+v", r)
	}
}

func TestPythonReadsPredictionsFromABucket(t *testing.T) {
	p := startFaultProxy(t, startS3(t), passAll)
	interpreter, dir := python.With(t, "pyarrow"), t.TempDir()
	c, spec := newCluster(t, s3Environment...), writeTestFile(t, filepath.Join(dir, "lake.yaml"), lakeSpec)
	c.mustSucceed(t, spec, "-p", "data="+writeLake(t, p), "-p", "to="+p.bucketURL("out/scores.parquet"))
	const script = `import sys, pyarrow.parquet as pq; t = pq.read_table(sys.argv[1]); print(t["id"].to_pylist() == list(range(12000)), t["prediction"].null_count)`
	read := exec.Command(interpreter, "-c", script, writeTestFile(t, filepath.Join(dir, "scores.parquet"), p.object(t, "out/scores.parquet")))
	read.Stderr = os.Stderr
	if output, err := read.Output(); err != nil || string(output) != "True 0\n" {
		t.Errorf("pyarrow: %q, %v", output, err)
	}
}
