package e2e

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/test/edit"
)

// confidential appears in all data of team vision, and in no input from team speech.
const confidential = "CONFIDENTIAL"

const (
	payroll = "size," + confidential + "\n1,111\n2,222\n"
	// bucketPayroll differs from payroll, so that the blob store does not contain it.
	bucketPayroll = payroll + "3,333\n"
)

// bucketServer is a read-only S3 server. Every bucket holds data/payroll.csv, which only that bucket's access key can
// read.
type bucketServer struct {
	*httptest.Server
	mu   sync.Mutex      // guards keys
	keys map[string]bool // the access keys of all requests
}

func startBucketServer(t *testing.T, readers map[string]string) *bucketServer {
	s := &bucketServer{keys: make(map[string]bool)}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		key, _, _ = strings.Cut(key, "/")
		s.mu.Lock()
		s.keys[key] = true
		s.mu.Unlock()
		switch name, file, _ := strings.Cut(r.URL.Path[1:], "/"); {
		case readers[name] != key:
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(w, "<Error><Code>AccessDenied</Code></Error>")
		case file == "":
			fmt.Fprint(w, "<ListBucketResult><Contents><Key>data/payroll.csv</Key><Size>1</Size>"+
				"<LastModified>2020-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>")
		default:
			http.ServeContent(w, r, "", time.Unix(1, 0), strings.NewReader(bucketPayroll))
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *bucketServer) url(path string) string {
	return "s3://" + path + "?endpoint=" + s.URL + "&region=test&use_path_style=true"
}

// outcome is the result of a user's attempt to access a resource.
type outcome struct {
	allowed bool
	output  string // all output that the user sees
}

func outcomeOf(r result) outcome { return outcome{r.code == 0, r.stdout + r.stderr} }

func asJSON(value any) string {
	text, _ := json.Marshal(value) // The tests pass only maps, slices and strings.
	return string(text)
}

// specOf returns a workflow with the given steps. data is the default of its input "data", in YAML.
func specOf(data string, steps ...string) string {
	return "apiVersion: weir/v1\nkind: Workflow\nname: probe\ninputs: {data: {type: file, default: " + data + "}}\nsteps:\n  " + strings.Join(steps, "\n  ") + "\n"
}

// emit returns a step whose output v is the given JSON value. The value is base64-encoded, so request validation cannot
// see it.
func emit(value string) string {
	encoded := base64.StdEncoding.EncodeToString([]byte(`{"v": ` + value + `}`))
	return `emit: {operator: command, with: {command: [sh, -c, "echo ` + encoded + ` | base64 -d > $WEIR_OUTPUTS"]}}`
}

// submit submits a run over HTTP, which bypasses file resolution in the client, and waits for it to end. It returns the
// run number.
func (m teamMember) submit(t *testing.T, request map[string]any) (string, outcome) {
	t.Helper()
	request["own_folders"] = true
	r := m.weir(t, "api", "/runs", "-d", asJSON(request))
	var response struct{ Run struct{ Number json.Number } }
	if r.code != 0 || json.Unmarshal([]byte(r.stdout), &response) != nil {
		return "", outcome{false, r.stdout + r.stderr}
	}
	number := response.Run.Number.String()
	o := outcomeOf(m.weir(t, "run", "watch", number))
	o.output += m.weir(t, "run", "show", number, "-o", "json").stdout + m.weir(t, "run", "logs", number).stdout
	return number, o
}

// callGateway sends a request to the gateway with the user's token.
func (m teamMember) callGateway(t *testing.T, url, body string) outcome {
	t.Helper()
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimPrefix(m.environment[len(m.environment)-1], "WEIR_TOKEN="))
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return outcome{response.StatusCode == http.StatusOK, response.Status + " " + string(text)}
}

func writeTestFile(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// classTable returns a CSV table with two classes. Different seeds produce different content.
func classTable(records, features, seed int) string {
	var table strings.Builder
	table.WriteString("kind,size")
	for column := 1; column < features; column++ {
		fmt.Fprintf(&table, ",c%d", column)
	}
	for i := range records {
		fmt.Fprintf(&table, "\n%s,%d%s", []string{"small", "large"}[2*i/records], i+seed, strings.Repeat(fmt.Sprint(",", i%7), features-1))
	}
	return table.String() + "\n"
}

const (
	trainSettings = "optimizer: {name: sgd, rate: 0.1}, epochs: 1, batch: 2048, replicas: 1, servers: 1"
	// modelSpec trains, exports and deploys the model NAME. It also outputs a file, and a value that is large enough to
	// be stored as an object.
	modelSpec = `apiVersion: weir/v1
kind: Workflow
name: NAME
inputs: {data: {type: file}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: kind}}
  train: {operator: train, with: {data: "${steps.split.train}", ` + trainSettings + `}}
  export: {operator: export, with: {model: "${steps.train.model}", name: NAME}}
  deploy: {operator: deploy, with: {model: "${steps.export.model}", name: NAME-live}}
  note:
    operator: command
    with:
      command: [sh, -c, 'printf "size,WORD\n3,4\n" > note.csv; printf "{\"long\": \"WORD%05000d\"}" 0 > $WEIR_OUTPUTS']
      files: {file: note.csv}
`
	// wideSpec decodes a table that is large enough for the node's cache.
	wideSpec = `apiVersion: weir/v1
kind: Workflow
name: wide
inputs: {data: {type: file}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: kind}}
  train: {operator: train, with: {data: "${steps.split.train}", ` + trainSettings + `}}
`
)

// runUploaded runs a spec on a table and then deletes the local file, so that only the blob store has the table.
func (m teamMember) runUploaded(t *testing.T, spec, table string) *runRecord {
	t.Helper()
	directory := t.TempDir()
	data := writeTestFile(t, filepath.Join(directory, "data", "table.csv"), table)
	file := writeTestFile(t, filepath.Join(directory, "code", "workflow.yaml"), spec)
	record := new(runRecord)
	if err := json.Unmarshal([]byte(m.must(t, "submit", file, "-p", "data="+data, "--watch", "-o", "json")), record); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(data); err != nil {
		t.Fatal(err)
	}
	return record
}

// Vera's team owns datasets, models, checkpoints, files and buckets. Sam, of another team, has all their names, keys
// and digests, and passes them wherever one is accepted. The cluster does not run tasks under separate user IDs, so the
// test does not rely on file permissions.
func TestTeamsCannotAccessEachOthersData(t *testing.T) {
	t.Parallel()
	buckets := startBucketServer(t, map[string]string{"granted": "cluster-key", "closed": "cluster-key", "own": "vision-key"})
	otherServer := startBucketServer(t, map[string]string{"granted": "vision-key"})
	c := newCluster(t, "AWS_ACCESS_KEY_ID=cluster-key", "AWS_SECRET_ACCESS_KEY=cluster-secret",
		"AWS_EC2_METADATA_DISABLED=true", "AWS_ENDPOINT_URL="+buckets.URL)
	admin := teamMember{c, c.environment}
	vera, sam := c.addTeam(t, "vera", "vision"), c.addTeam(t, "sam", "speech")

	type attempt func(t *testing.T, p teamMember) outcome
	local := t.TempDir()
	public := writeTestFile(t, filepath.Join(local, "public", "table.csv"), classTable(40, 1, 2))
	const input, emitted = `"${inputs.data}"`, `"${steps.emit.v}"`
	stepsOn := func(data string, steps ...string) attempt {
		return func(t *testing.T, p teamMember) outcome {
			_, o := p.submit(t, map[string]any{"spec": specOf(data, steps...), "fresh": true})
			return o
		}
	}
	steps := func(steps ...string) attempt { return stepsOn(asJSON(public), steps...) }
	copyStep := func(data string) string {
		return `copy: {operator: transform, with: {data: ` + data + `, new: {one: "1"}}}`
	}
	copyAttempt := func(data string) attempt { return stepsOn(asJSON(data), copyStep(input)) }
	cli := func(arguments ...string) attempt {
		return func(t *testing.T, p teamMember) outcome { return outcomeOf(p.weir(t, arguments...)) }
	}

	if o := copyAttempt(buckets.url("closed/data/payroll.csv"))(t, sam); !o.allowed {
		t.Fatalf("weir dev does not read a bucket with the user's credentials:\n%s", o.output)
	}
	admin.must(t, "admin", "buckets", "restrict")
	admin.must(t, "admin", "buckets", "allow", buckets.url("granted/data"), "--only-team", "vision")
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "vision-key", "AWS_SECRET_ACCESS_KEY": "vision-secret"} {
		vera.must(t, "secret", "set", name, "--file", writeTestFile(t, filepath.Join(local, name), value))
	}
	vera.must(t, "data", "add", "payroll", writeTestFile(t, filepath.Join(local, "upload", "payroll.csv"), payroll))
	loans := vera.runUploaded(t, strings.NewReplacer("NAME", "loans", "WORD", confidential).Replace(modelSpec), classTable(40, 1, 0))
	sam.runUploaded(t, strings.NewReplacer("NAME", "pets", "WORD", "public").Replace(modelSpec), classTable(40, 1, 1))
	wide := vera.runUploaded(t, wideSpec, classTable(22_000, 50, 0))

	output := func(run *runRecord, step, name string) string { return string(run.step(t, step).Outputs[name]) }
	var exported struct{ Prefix, Digest string }
	var versions json.Number
	var endpoint string
	loans.step(t, "export").output(t, "model", &exported)
	loans.step(t, "train").output(t, "versions", &versions)
	loans.step(t, "deploy").output(t, "endpoint", &endpoint)
	var (
		run     = fmt.Sprint(loans.Number)
		point   = run + ".1." + versions.String()
		gateway = regexp.MustCompile(`^\w+://[^/]+`).FindString(endpoint) + "/v2/models/"
		digest  = cas.Digest([]byte(payroll))
		file    = asJSON(cas.File{Name: "payroll.csv", Bytes: int64(len(payroll)), Digest: digest})
		long    = `"` + confidential + strings.Repeat("0", 5000) + `"`
		packed  = fmt.Sprintf(`{"$object": %q, "bytes": %d}`, cas.Digest([]byte(long)), len(long))
		trained = output(loans, "train", "model")
		model   = output(loans, "export", "model")
		store   = filepath.Join(c.directory, "data", "storage")
	)
	if _, err := os.Stat(filepath.Join(store, "objects", digest)); err != nil {
		t.Fatalf("the store is not where this test expects it: %v", err)
	}
	// These files represent logs, audit records, the archived Raft log, and the node's files.
	inStore := writeTestFile(t, filepath.Join(store, "raft", "planted", "payroll.csv"), payroll)
	inAgent := writeTestFile(t, filepath.Join(c.directory, "data", "agent", "planted.csv"), payroll)
	inServing := writeTestFile(t, filepath.Join(c.directory, "data", "serving", "planted.csv"), payroll)
	link := func(name, target string) string {
		path := filepath.Join(local, name)
		if err := os.Symlink(target, path); err != nil {
			t.Fatal(err)
		}
		return path
	}

	cat := `cat: {operator: command, with: {command: [cat, ` + emitted + `]}}`
	predict := func(model string) string {
		return `ask: {operator: predict, with: {data: ` + input + `, model: ` + model + `}}`
	}
	train := `train: {operator: train, with: {data: ` + emitted + `, ` + trainSettings + `}}`
	warmStart := func(from string) []string {
		return []string{
			`split: {operator: split, with: {data: ` + input + `, label: kind}}`,
			`train: {operator: train, with: {data: "${steps.split.train}", from: ` + from + `, again: true, optimizer_state: true, ` + trainSettings + `}}`,
		}
	}
	isOwner := func(p teamMember) bool {
		return p.environment[len(p.environment)-1] == vera.environment[len(vera.environment)-1]
	}
	// own returns the name of the model that belongs to the user.
	ownModel := func(p teamMember) string { return map[bool]string{true: "loans", false: "pets"}[isOwner(p)] }
	deployAttempt := func(name, value string) attempt {
		return func(t *testing.T, p teamMember) outcome {
			return steps(emit(strings.ReplaceAll(value, "OWN", ownModel(p))),
				`deploy: {operator: deploy, with: {model: `+emitted+`, name: `+ownModel(p)+`-`+name+`}}`)(t, p)
		}
	}
	atGateway := func(path, body string) attempt {
		return func(t *testing.T, p teamMember) outcome {
			return p.callGateway(t, gateway+ownModel(p)+"/versions/"+point+path, body)
		}
	}
	shows := func(a attempt) attempt {
		return func(t *testing.T, p teamMember) outcome {
			o := a(t, p)
			return outcome{strings.Contains(o.output, confidential), o.output}
		}
	}
	draft := func(path, sha256 string) attempt {
		return shows(cli("api", "/workflows/check", "-d", asJSON(map[string]any{
			"spec":   specOf(asJSON(path), copyStep(input)),
			"inputs": map[string]any{"data": path}, "files": []any{map[string]any{"path": path, "sha256": sha256, "stored": true}},
		})))
	}
	const notFound, private, notAllowed = "not found", "private directory", "weir admin buckets allow"

	rows := []struct {
		name    string
		attempt attempt
		// wantDenial must appear in Sam's output, so that a row cannot pass by failing for another reason.
		wantDenial string
		// control must succeed for Vera. It defaults to try, and is set where try is denied to every team.
		control attempt
	}{
		// Names.
		{"data set by name", copyAttempt("payroll@1"), "payroll", nil},
		{"model by name", steps(predict("loans@1")), "loans", nil},
		{"file of a run", cli("run", "fetch", run, "note.file", "-"), run, nil},
		{"run as a base", func(t *testing.T, p teamMember) outcome {
			return outcomeOf(p.weir(t, "api", "/workflows/check", "-d", asJSON(map[string]any{"base": run})))
		}, run, nil},

		// Digests in requests.
		{"digest in a spec", copyAttempt("stored:" + digest + "/payroll.csv"), "not found; upload", nil},
		{"digest with YAML escapes", stepsOn(fmt.Sprintf(`"stored:\x%x%s/payroll.csv"`, digest[0], digest[1:]), copyStep(input)), notFound, nil},
		{"digest of an input file", draft("/nowhere/payroll.csv", digest), "not found; upload", nil},
		{"digest with JSON escapes in a new data set", func(t *testing.T, p teamMember) outcome {
			value := edit.First(file, digest, fmt.Sprintf(`%s\u00%x%s`, digest[:9], digest[9], digest[10:]))
			version := map[string]any{"kind": "data", "name": ownModel(p) + "-copy", "value": value}
			return outcomeOf(p.weir(t, "api", "/versions", "-d", asJSON(map[string]any{"version": version})))
		}, "not found; upload", nil},
		{"digest to inspect", shows(cli("api", "/data/%2Fstored%2F"+digest+"%2Fpayroll.csv/profile")), "not found; upload", nil},

		// References that a command writes.
		{"file for a command", shows(steps(emit(file), cat)), notFound, nil},
		{"file that a command made", shows(steps(emit(output(loans, "note", "file")), cat)), notFound, nil},
		{"file for an operator", steps(emit(file), copyStep(emitted)), notFound, nil},
		{"stored path for an operator", steps(emit(`"stored:`+digest+`/payroll.csv"`), copyStep(emitted)), notFound, nil},
		{"file to download", func(t *testing.T, p teamMember) outcome {
			number, _ := p.submit(t, map[string]any{"spec": specOf(asJSON(public), emit(file))})
			return outcomeOf(p.weir(t, "run", "fetch", number, "emit.v", "-"))
		}, notFound, nil},
		{"value to display", shows(steps(emit(packed))), "$object", nil},
		{"value for a command", steps(emit(packed), `echo: {operator: command, with: {command: [echo, `+emitted+`]}}`), notFound, nil},
		{"digest passed through an operator's output", func(t *testing.T, p teamMember) outcome {
			path := "stored:" + digest + "/payroll.csv"
			table := writeTestFile(t, filepath.Join(t.TempDir(), "t.csv"), strings.ReplaceAll(classTable(40, 1, 3), "small", path))
			if o := stepsOn(asJSON(table), `split: {operator: split, with: {data: `+input+`, label: kind}}`)(t, p); !o.allowed {
				t.Fatal(o.output)
			}
			return steps(emit(file), cat)(t, p)
		}, notFound, nil},
		{"data set value", steps(emit(output(loans, "split", "train")), train), "no such file", nil},
		{"checkpoint to predict with", steps(emit(trained), predict(emitted)), notFound, nil},
		{"checkpoint to warm start from", steps(append(warmStart(emitted), emit(trained))...), notFound, nil},
		{"checkpoint to export", func(t *testing.T, p teamMember) outcome {
			return steps(emit(trained), `export: {operator: export, with: {model: `+emitted+`, name: `+ownModel(p)+`-again}}`)(t, p)
		}, notFound, nil},
		{"model prefix to predict with", steps(emit(model), predict(emitted)), notFound, nil},
		{"model prefix to warm start from", steps(append(warmStart(emitted), emit(model))...), notFound, nil},
		{
			"model prefix through one's own directory", steps(emit(edit.First(model, "models/", "models/pets/../")), predict(emitted)),
			notFound, steps(emit(model), predict(emitted)),
		},
		{"model prefix to deploy", deployAttempt("a", model), notFound, nil},
		{"model prefix to deploy under one's own name", deployAttempt("b", edit.First(model, `"loans"`, `"OWN"`)), notFound, nil},

		// Checkpoints by name.
		{"checkpoint by the CLI", func(t *testing.T, p teamMember) outcome { return cli("predict", ownModel(p)+"@"+point, "30")(t, p) }, "not found; list the run's checkpoints", nil},
		{"checkpoint inference", atGateway("/infer", `{"inputs": [{"name": "size", "datatype": "FP32", "shape": [1], "data": [30]}]}`), "404", nil},
		{"checkpoint metadata", atGateway("", ""), "404", nil},
		{"checkpoint statistics", atGateway("/stats", ""), "404", nil},
		{"checkpoint by the HTTP API", cli("api", "/models/pets@"+point+"/signature"), "invalid model", cli("api", "/models/loans@1/signature")},
		{
			"checkpoint to deploy", deployAttempt("c", `{"name": "OWN", "version": 1, "prefix": "", "digest": "`+exported.Digest+`", "point": "`+point+`"}`),
			notFound, deployAttempt("c", model),
		},
		{"run to follow", func(t *testing.T, p teamMember) outcome {
			return cli("deploy", "--follow-run", run, "--name", ownModel(p)+"-d", "--no-wait")(t, p)
		}, "follow_run", nil},
		{"deployment with the name of the model", func(t *testing.T, p teamMember) outcome {
			if isOwner(p) {
				return p.callGateway(t, gateway+"loans/versions/latest", "")
			}
			return cli("deploy", "--follow-run", fmt.Sprint(loans.Number+1), "--name", "loans")(t, p)
		}, "the name loans is already used", nil},

		// Local paths.
		{"store by path", copyAttempt(inStore), private, copyAttempt(public)},
		{"store by directory", copyAttempt(filepath.Dir(inStore)), private, copyAttempt(filepath.Dir(public))},
		{"store by glob", copyAttempt(filepath.Join(c.directory, "*", "*", "raft", "*", "*.csv")), "no such file", copyAttempt(local + "/pub*/*.csv")},
		{"store by file URL", copyAttempt("file://" + inStore), "no such file", copyAttempt(public)},
		{"store by a link to a file", copyAttempt(link("a.csv", inStore)), private, copyAttempt(link("b.csv", public))},
		{"store by a link and ..", copyAttempt(link("objects", filepath.Join(store, "objects")) + "/../raft/planted/payroll.csv"), private, copyAttempt(public)},
		{"store as a draft's input", draft(inStore, strings.Repeat("0", 64)), "probe", draft("/nowhere/payroll.csv", digest)},
		{"agent's directory", copyAttempt(inAgent), private, copyAttempt(public)},
		{"gateway's directory", copyAttempt(inServing), private, copyAttempt(public)},

		// Buckets.
		{"bucket that is allowed for the team", copyAttempt(buckets.url("granted/data/payroll.csv")), notAllowed, nil},
		{"bucket by glob", copyAttempt(buckets.url("granted/data/*.csv")), notAllowed, nil},
		{"bucket that the team's secrets open", copyAttempt(buckets.url("own/data/payroll.csv")), notAllowed, nil},
		{"bucket that only the cluster's key opens", copyAttempt(buckets.url("closed/data/payroll.csv")), notAllowed, copyAttempt(buckets.url("own/data/payroll.csv"))},
		{"bucket at another endpoint", copyAttempt(otherServer.url("granted/data/payroll.csv")), notAllowed, nil},

		// Caches.
		{"decoded table", steps(emit(output(wide, "split", "train")), train), "no such file", nil},
		{"step cache", func(t *testing.T, p teamMember) outcome {
			url := buckets.url("own/data/payroll.csv")
			_, o := p.submit(t, map[string]any{
				"spec": specOf(asJSON(url), copyStep(input)), "files": []any{map[string]any{"path": url, "sha256": cas.Digest([]byte(bucketPayroll)), "bytes": len(bucketPayroll)}},
			})
			return o
		}, notAllowed, nil},
	}
	t.Run("rows", func(t *testing.T) {
		for _, row := range rows {
			t.Run(row.name, func(t *testing.T) {
				t.Parallel()
				control := row.attempt
				if row.control != nil {
					control = row.control
				}
				if o := control(t, vera); !o.allowed {
					t.Errorf("the owner has no access:\n%.3000s", o.output)
				}
				o := row.attempt(t, sam)
				if o.allowed || strings.Contains(o.output, confidential) {
					t.Fatalf("the other team has access:\n%.3000s", o.output)
				}
				if !strings.Contains(o.output, row.wantDenial) {
					t.Errorf("the refusal does not contain %q:\n%.3000s", row.wantDenial, o.output)
				}
			})
		}
	})
	if otherServer.keys["cluster-key"] {
		t.Error("the cluster's key was sent to an endpoint that a user chose")
	}

	_, example, _ := strings.Cut(vera.must(t, "model", "show", "loans"), "curl ")
	if !strings.Contains(example, "Authorization: Bearer") {
		t.Errorf("the example request has no token, which the gateway requires: %s", example)
	}

	vera.must(t, "data", "share", "payroll", "speech")
	vera.must(t, "model", "share", "loans", "speech")
	for name, try := range map[string]attempt{
		"data for an operator": copyAttempt("payroll@1"), "model to predict with": steps(predict("loans@1")), "model to warm start from": steps(warmStart("loans@1")...),
	} {
		if o := try(t, sam); !o.allowed {
			t.Errorf("no access to shared %s:\n%.3000s", name, o.output)
		}
	}
	if o := sam.callGateway(t, gateway+"loans/versions/"+point, ""); o.allowed {
		t.Errorf("sharing a model shares the checkpoints of its run: %s", o.output)
	}
}
