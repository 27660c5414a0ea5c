package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/test/python"
)

// newRecipeCluster starts a cluster whose steps can install packages. It returns the cluster as seen by a submitter,
// whose team has the given secrets, each as NAME=VALUE.
func newRecipeCluster(t *testing.T, environment []string, secrets ...string) *cluster {
	t.Helper()
	indexes := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return !strings.HasPrefix(v, "PIP_") && !strings.HasPrefix(v, "UV_") && !strings.HasPrefix(v, "SSL_")
	})
	c := newCluster(t, append(indexes, environment...)...)
	admin := c.addTeam(t, "ada", "shop")
	for _, secret := range secrets {
		name, value, _ := strings.Cut(secret, "=")
		admin.must(t, "secret", "set", name, "--file", writeTestFile(t, filepath.Join(t.TempDir(), "secret"), value))
	}
	var created struct{ Token string }
	output := teamMember{c, c.environment}.must(t, "token", "create", "--user", "sam", "--team", "shop", "--role", "submitter", "-o", "json")
	if err := json.Unmarshal([]byte(output), &created); err != nil || created.Token == "" {
		t.Fatalf("%v: %s", err, output)
	}
	return &cluster{binary: c.binary, directory: c.directory, environment: append(slices.Clone(c.environment), "WEIR_TOKEN="+created.Token)}
}

// submitCached runs a workflow to its success, with the step cache.
func (c *cluster) submitCached(t *testing.T, arguments ...string) *runRecord {
	t.Helper()
	var record runRecord
	output := teamMember{c, c.environment}.must(t, append([]string{"submit", "--watch", "-o", "json"}, arguments...)...)
	if err := json.Unmarshal([]byte(output), &record); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	return &record
}

// exported returns the value of a Python expression, in which 'table' is the output of the step 'export', read by pyarrow.
func (c *cluster) exported(t *testing.T, interpreter string, record *runRecord, expression string) string {
	t.Helper()
	dir := t.TempDir()
	teamMember{c, c.environment}.must(t, "run", "fetch", fmt.Sprint(record.Number), "export.table", filepath.Join(dir, "table.parquet"))
	return strings.TrimSpace(c.runPython(t, interpreter, dir, "-c",
		"import pyarrow.parquet; table = pyarrow.parquet.read_table('table.parquet'); print("+expression+")"))
}

func TestPythonIcebergRecipe(t *testing.T) {
	endpoint, interpreter := "http://"+startS3(t), python.With(t, "uv", "pyarrow")
	c := newRecipeCluster(t, []string{"WEIR_PYTHON=" + interpreter}, s3Environment[:2]...)
	example, catalog := absPath(t, "..", "..", "examples", "iceberg"), "sqlite:///"+filepath.Join(t.TempDir(), "catalog.db")
	deleteRecords := func(mode, condition string) (snapshot string) {
		const prefix = "PYICEBERG_CATALOG__DEFAULT__"
		environment := slices.Concat(c.environment, s3Environment,
			[]string{prefix + "URI=" + catalog, prefix + "S3__ENDPOINT=" + endpoint, prefix + "S3__REGION=us-east-1", "TMPDIR=" + t.TempDir()})
		r := run(t, interpreter, environment, "-m", "uv", "run", "--no-project", "--python", interpreter,
			"--with-requirements", filepath.Join(example, "requirements.txt"), filepath.Join("testdata", "iceberg_table.py"), mode, condition)
		if r.code != 0 {
			t.Fatal(r.stderr)
		}
		return strings.TrimSpace(r.stdout)
	}
	arguments := []string{filepath.Join(example, "iceberg.yaml"), "-p", "catalog=" + catalog, "-p", "endpoint=" + endpoint}
	expect := func(snapshot, ids string, flags ...string) *runRecord {
		t.Helper()
		record := c.submitCached(t, append(flags, arguments...)...)
		var recorded string
		record.step(t, "pin").output(t, "snapshot", &recorded)
		if recorded != snapshot {
			t.Errorf("run %d records snapshot %s, want %s", record.Number, recorded, snapshot)
		}
		if c.exported(t, interpreter, record, "sorted(table['id'].to_pylist()) == list("+ids+")") != "True" {
			t.Errorf("run %d did not export the ids %s", record.Number, ids)
		}
		return record
	}

	old := deleteRecords("create", "id < 100")
	first := expect(old, "range(100, 600)")
	c.mustPrint(t, "run show 1 --packages", "pyiceberg 0.12.0")
	current := deleteRecords("open", "id >= 550")
	expect(current, "range(100, 550)")
	if cached := expect(current, "range(100, 550)"); cached.step(t, "export").ReusedFrom == "" {
		t.Error("an unchanged snapshot was exported again")
	}
	again := expect(old, "range(100, 600)", "--fresh", "-p", "snapshot="+old)
	if got, want := string(again.step(t, "train").Outputs["digest"]), string(first.step(t, "train").Outputs["digest"]); got != want || got == "" {
		t.Errorf("the same snapshot yields the models %s and %s", want, got)
	}
	c.mustPrint(t, "submit --watch --set pin.retries=0 -p snapshot=7 "+strings.Join(arguments, " "), "snapshot 7 does not exist")
}

// encryptionHeaders returns the headers, with their values, without which a bucket policy denies a write.
func encryptionHeaders(t *testing.T, policyFile string) map[string]string {
	t.Helper()
	content, err := os.ReadFile(policyFile)
	if err != nil {
		t.Fatal(err)
	}
	var policy struct {
		Statement []struct {
			Effect, Action string
			Condition      struct{ StringNotEquals map[string]string }
		}
	}
	if err := json.Unmarshal(content, &policy); err != nil {
		t.Fatal(err)
	}
	headers := make(map[string]string)
	for _, statement := range policy.Statement {
		if statement.Effect == "Deny" && statement.Action == "s3:PutObject" {
			for key, value := range statement.Condition.StringNotEquals {
				headers[strings.TrimPrefix(key, "s3:")] = value
			}
		}
	}
	return headers
}

// The S3 server ignores a policy's conditions on encryption, so the proxy applies them.
func TestEncryptedBucketRecipe(t *testing.T) {
	server, example := startS3(t), absPath(t, "..", "..", "examples", "encrypted-bucket")
	required := encryptionHeaders(t, filepath.Join(example, "policy.json"))
	readme, err := os.ReadFile(filepath.Join(example, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	options := regexp.MustCompile(`&ssetype=[^']+`).FindString(string(readme))
	var accepted []string // guarded by p.mu
	p := startFaultProxy(t, server, func(r *http.Request) s3Fault {
		// The parts of an upload are encrypted as the request that started it specifies.
		if (r.Method != http.MethodPut && r.Method != http.MethodPost) || r.URL.Query().Has("uploadId") {
			return noFault
		}
		for name, value := range required {
			if r.Header.Get(name) != value {
				return policyDenial
			}
		}
		accepted = append(accepted, r.URL.RequestURI()+" If-None-Match: "+r.Header.Get("If-None-Match"))
		return noFault
	})
	p.forward.ModifyResponse = func(r *http.Response) error { // Touch rewrites only old objects.
		if strings.HasSuffix(r.Request.URL.Path, "/small") {
			r.Header.Set("Last-Modified", time.Now().AddDate(0, 0, -2).UTC().Format(http.TimeFormat))
		}
		return nil
	}
	// expectWrites checks that no write was denied since the last call, and that accepted ones contained each text.
	expectWrites := func(what string, texts ...string) {
		t.Helper()
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, text := range texts {
			if !strings.Contains(strings.Join(accepted, "\n"), text) {
				t.Errorf("%s: no write with %q among %q", what, text, accepted)
			}
		}
		if n := p.seen[policyDenial]; n > 0 {
			t.Errorf("%s: %d writes were denied", what, n)
		}
		accepted = nil
	}
	const hint = "add ssetype=AES256 or ssetype=aws:kms&kmskeyid=ARN to its URL"
	ctx, large := t.Context(), make([]byte, 20<<20)
	// writes returns each kind of write to a URL, with a text that its request has.
	type write struct {
		kind, request string
		do            func() error
	}
	writes := func(url string) []write {
		store, err := bucket.Open(ctx, url)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { store.Close() })
		errorOf := func(_ bool, err error) error { return err }
		return []write{
			{"plain", "/small?", func() error { return store.Put(ctx, "small", large[:9]) }},
			{"conditional", "If-None-Match: *", func() error { return errorOf(store.Create(ctx, rand.Text(), large[:9])) }},
			{"multipart", "?uploads", func() error { return store.Put(ctx, "large", large) }},
			{"conditional multipart", "?uploads", func() error { return errorOf(store.Create(ctx, rand.Text(), large)) }},
			{"touch", "/small?", func() error { return errorOf(store.Touch(ctx, "small")) }},
		}
	}
	for _, w := range writes(p.bucketURL("writes") + options) {
		if err := w.do(); err != nil {
			t.Errorf("%s: %v", w.kind, err)
		}
		expectWrites(w.kind, w.request)
	}

	t.Run("cluster", func(t *testing.T) {
		c := newRecipeCluster(t, append([]string{"WEIR_DEV_STORAGE=" + p.bucketURL("cluster") + options}, s3Environment...))
		c.submitCached(t, absPath(t, example, "..", "tips", "tips.yaml"))
		c.mustPrint(t, "run logs", "data split")
		teamMember{c, c.environment[:len(c.environment)-1]}.must(t, "admin", "backup", p.bucketURL("backups/weir.backup")+options)
	})
	expectWrites("cluster", "/cluster/raft/", "/cluster/checkpoints/", "/cluster/logs/", "/backups/weir.backup")

	for _, w := range writes(p.bucketURL("writes")) {
		if err := w.do(); !bucket.IsAccessError(err) || !strings.Contains(err.Error(), hint) {
			t.Errorf("%s without the options: %v, want an access error with %q", w.kind, err, hint)
		}
	}
	// The hint would mislead if the URL has the options.
	if err := writes(p.bucketURL("writes") + edit.First(options, "key/KEY", "key/OTHER"))[0].do(); err == nil || strings.Contains(err.Error(), hint) {
		t.Errorf("with another key: %v, want an error without the hint", err)
	}
	r := run(t, weirBinary(t), baseEnvironment(t.TempDir(), s3Environment...),
		"dev", "--dir", t.TempDir(), "--port", fmt.Sprint(reservePorts(t)), "--serve-port", "0", "--storage", p.bucketURL("other"))
	t.Log(r.stderr)
	if r.code == 0 || !strings.Contains(r.stderr, hint) {
		t.Errorf("weir dev without the options: %+v, want a failure with %q", r, hint)
	}
}
