package client

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/inputs"
)

func TestBothClientsLeavePrivateFilesOutOfTheCode(t *testing.T) {
	const key = "-----BEGIN OPENSSH PRIVATE KEY-----\nabc\n"
	token := "hf_" + strings.Repeat("x", 34)
	private := map[string]string{
		".env": "A=1", "sub/.env.local": "A=1", "prod.env": "API_KEY=0123456789", ".netrc": "machine a", ".aws/config": "", "kaggle.json": "{}",
		"deploy_key": key, "certs/server.pem": key, "account.json": `{"private_key": "-----BEGIN PRIVATE KEY"}`, "hub.txt": token + "\n",
		"credentials": "[default]\naws_secret_access_key = " + strings.Repeat("k", 40), "secrets.yaml": "password: correcthorse", "wandb_api_key": "0123456789",
		"admin": pki.NewToken(pki.Digest(strings.Repeat("a", 32))).String() + "@host:7070\n", "context": `{"addresses": ["a"], "token": "t"}`,
		"node/identity.json": `{"name":"n","key":"abc","certificates":[]}`,
		"requirements.txt":   "--index-url https://ada:hunter22@index.test", "linked.txt": "-> ../outside/key",
		"coordinator/coordinator.json": "", "coordinator/secret": "", "coordinator/first-steps": "", "dev/cluster.json": "", "dev/lock": "", "dev/c1/a": "",
		"store/~writing/a": "", "store/objects/a": "", "agent/.weir-private": "", "agent/command-1/work/a.py": "",
		"serving/lock": "", "serving/routes": "", "serving/tasks/a/record.json": "",
	}
	public := map[string]string{
		".gitignore": "dev/lock\n", ".env.example": "API_KEY=", "paths.env": "DATA=/mnt/data", "certs/ca.pem": "-----BEGIN CERTIFICATE-----",
		"secrets.py": key, "tokenizer.json": `{"token": "endoftext"}`, "pad_token.txt": "<|endoftext|>", "tasks/lock": "", "nested/model.py": "",
		"sub/requirements.txt": "hotkey==1.2.3.4.5",
	}
	root := t.TempDir()
	dir := filepath.Join(root, "flow")
	writeTree(t, root, map[string]string{"outside/key": key})
	writeTree(t, dir, private)
	writeTree(t, dir, public)
	for _, repository := range []string{dir, filepath.Join(dir, "nested")} {
		if output, err := exec.CommandContext(t.Context(), "git", "init", "-q", repository).CombinedOutput(); err != nil {
			t.Fatalf("git init: %v: %s", err, output)
		}
	}
	copied, warnings := uploadedCopy(t, dir)
	if len(warnings) != 1 || !strings.Contains(warnings[0], "weir secret set") {
		t.Errorf("warnings: %q", warnings)
	}
	copies := map[string]string{"Go": copied}
	if python, err := exec.LookPath("python3"); err == nil {
		inputs.Declare(t, "testdata", "../python")
		command := exec.CommandContext(t.Context(), python, "-B", "testdata/archive_code.py", root)
		command.Env = append(command.Environ(), "PYTHONPATH=../python")
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		archive, _ := os.ReadFile(filepath.Join(root, "code.tar")) // Missing files are reported below.
		copies["Python"] = t.TempDir()
		if err := cas.Unpack(bytes.NewReader(archive), copies["Python"]); err != nil {
			t.Fatal(err)
		}
	}
	for client, copied := range copies {
		var got []string
		for name := range readThroughLinks(copied, "") {
			got = append(got, name[1:])
		}
		slices.Sort(got)
		if want := slices.Sorted(maps.Keys(public)); !slices.Equal(got, want) {
			t.Errorf("%s uploads %q, want %q", client, got, want)
		}
	}
	if _, err := readCodeDir(t.Context(), "", filepath.Join(dir, "coordinator"), nil, localInputs{}); err == nil {
		t.Error("the directory of a coordinator is accepted as code")
	}
}

func TestDataWithPrivateFilesIsRefused(t *testing.T) {
	const spec = "apiVersion: weir/v1\nkind: Workflow\nname: read\ninputs: {data: {type: file}}\nsteps:\n" +
		`  read: {operator: command, with: {code: none, command: [ls, "${inputs.data}"]}}`
	dir := t.TempDir()
	writeTree(t, dir, map[string]string{
		"read.yaml": spec, "keys/a.csv": "x\n1\n", "keys/id": "-----BEGIN PRIVATE KEY-----",
		"all/a.csv": "x\n1\n", "all/node/coordinator.json": "{}", "all/node/secret": "",
		"conf/a.csv": "x\n1\n", "conf/db.yaml": "password: hunter22", "users/a.json": `{"password": "hunter22"}`,
	})
	for input, want := range map[string]string{
		"keys": "keys/id is a credential file", "keys/*": "keys/id is a credential file", "all": "all/node is a data directory of Weir",
		"all/node": "all/node is a data directory of Weir", "keys/id": "", "all/*.csv": "",
		"conf": "db.yaml:1: the value of password", "users": "",
	} {
		_, err := Prepare(t.Context(), filepath.Join(dir, "read.yaml"), []string{"data=" + filepath.Join(dir, input)})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", input, err, want)
		}
	}
}

func TestCredentialsInAWorkflowAreRefusedAndNotEchoed(t *testing.T) {
	const header = "apiVersion: weir/v1\nkind: Workflow\nname: fit\ninputs: {text: {type: string, default: a}}\nsteps:\n  fit: "
	const plain = `{operator: command, with: {code: none, command: [echo, "${inputs.text}"]}}`
	token := "hf_" + strings.Repeat("x", 34)
	for name, overrides := range map[string]Overrides{
		"argument":               {Spec: header + "{operator: command, with: {command: [fit, --token, " + token + "]}}"},
		"beside another mistake": {Spec: header + "{operator: command, wrong: 1, with: {command: [fit, " + token + "]}}"},
		"beside a syntax error":  {Spec: header + "{operator: command, with: {command: [fit, " + token},
		"shell command":          {Spec: header + "{operator: command, with: {command: [sh, -c, 'fit --password xxxxxxxxxx']}}"},
		"variable":               {Spec: header + "{operator: command, with: {command: [fit], environment: {WANDB_API_KEY: 12xxxxxxxxxx}}}"},
		"comment":                {Spec: header + plain + " # " + token},
		"input":                  {Spec: header + plain, Parameters: []string{"text=" + token}},
		"setting":                {Spec: header + plain, Settings: map[string]string{"fit.command": `["fit", "` + token + `"]`}},
	} {
		_, err := PrepareWith(t.Context(), filepath.Join(t.TempDir(), "fit.yaml"), overrides)
		if err == nil || !strings.Contains(err.Error(), "weir secret set") || strings.Contains(err.Error(), "xxxx") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
