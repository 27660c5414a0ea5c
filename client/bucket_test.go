package client

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnreadableBucketOnlyWarns(t *testing.T) {
	const spec = `{apiVersion: weir/v1, kind: Workflow, name: w, inputs: {data: {type: file}},
  steps: {split: {operator: split, with: {data: "${inputs.data}", label: kind}}}}`
	path := filepath.Join(t.TempDir(), "w.yaml")
	if err := os.WriteFile(path, []byte(spec), 0o600); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/missing") {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `<Error><Code>InvalidAccessKeyId</Code></Error>`)
	}))
	defer server.Close()
	options := "?use_path_style=true&region=any&endpoint=" + server.URL
	for _, c := range []struct {
		name, url, key string
		wantErr        bool
	}{
		{name: "no region", url: "s3://scans/a.csv"},
		{name: "no keys", url: "s3://scans/a.csv" + options},
		{name: "no keys, glob", url: "s3://scans/*.csv" + options},
		{name: "denied", url: "s3://scans/a.csv" + options, key: "x"},
		{name: "denied, folder", url: "s3://scans/2024/" + options, key: "x"},
		{name: "missing bucket", url: "s3://missing/a.csv" + options, key: "x", wantErr: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, variable := range os.Environ() {
				if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
					t.Setenv(name, "")
				}
			}
			t.Setenv("AWS_CONFIG_FILE", os.DevNull)
			t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
			t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
			t.Setenv("AWS_ENDPOINT_URL", server.URL)
			t.Setenv("AWS_ACCESS_KEY_ID", c.key)
			t.Setenv("AWS_SECRET_ACCESS_KEY", c.key)
			parameters := []string{"data=" + c.url}
			s, err := Prepare(t.Context(), path, parameters)
			if (err != nil) != c.wantErr {
				t.Fatalf("error %v, want one: %v", err, c.wantErr)
			}
			if c.wantErr {
				return
			}
			if !strings.Contains(s.Request.Inputs["data"], "s3://scans/") || len(s.Request.Files) > 0 || !s.Request.Fresh {
				t.Errorf("request %v", s.Request)
			}
			if got := strings.Join(s.Warnings(), "\n"); !strings.Contains(got, "no content digests") {
				t.Errorf("warnings %q", got)
			}
			if _, _, warnings, err := InputsWithWarnings(t.Context(), path, spec, parameters); err != nil || len(warnings) != 1 {
				t.Errorf("inputs: warnings %q, error %v", warnings, err)
			}
		})
	}
}
