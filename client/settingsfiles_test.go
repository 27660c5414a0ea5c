package client

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/inputs"
)

func TestBothClientsRefuseSettingsWithACredential(t *testing.T) {
	const value = "k3Jd92LsPq7x"
	ordinary := map[string]string{
		"config.yaml": "password:\nuser: app\napi_key: ''\ntoken: ${HF_TOKEN}\ndb_password: DB_PASSWORD_2\nsecret: my-secret-v2\npasswd: changeme123\n" +
			"pwd: db-password-v2\nurl: postgres://user:password@db/a\nwandb_key: <your key>\nhub: hf_" + strings.Repeat("x", 34) + "\n" +
			"access_key: keys/" + value + ".json\nimage: docker://ubuntu:24.04.10@sha256:abc\nPOSTGRES_PASSWORD: postgres\nmax_token: 100000000\n",
		"tokenizer_config.json":          `{"eos_token": "reserved12345678", "unk_token": "<|endoftext|>"}`,
		"scenes.json":                    `[{"token": "a` + value + `"}, {"token": "b` + value + `"}]`,
		"env/site-packages/a/usage.json": `{"password": "` + value + `"}`,
	}
	for want, files := range map[string]map[string]string{
		"":                                      ordinary,
		"config.yaml:3: the value of password":  {"config.yaml": "lr: 0.1\ndb:\n  password: " + value},
		"settings.json:1: the value of api_key": {"settings.json": `{"lr":0.1,"api_key":"` + value + `"}`},
		"conf/a.toml:1: the value of url":       {"conf/a.toml": `url = "postgres://app:` + value + `@db/a"`},
		"a.ini:2: the value of hub":             {"a.ini": "[a]\nhub = hf_" + strings.Repeat(value, 3)},
	} {
		root := t.TempDir()
		writeTree(t, filepath.Join(root, "flow"), files)
		messages := map[string]string{"Go": ""}
		if _, err := readCodeDir(t.Context(), "", filepath.Join(root, "flow"), nil, localInputs{}); err != nil {
			messages["Go"] = err.Error()
		}
		if python, err := exec.LookPath("python3"); err == nil {
			inputs.Declare(t, "testdata", "../python")
			command := exec.CommandContext(t.Context(), python, "-B", "testdata/archive_code.py", root)
			command.Env = append(command.Environ(), "PYTHONPATH=../python")
			out, _ := command.CombinedOutput() // The output shows a failure.
			messages["Python"] = string(out)
		}
		for client, got := range messages {
			if (got == "") != (want == "") || !strings.Contains(got, want) || strings.Contains(got, value) {
				t.Errorf("%s: got %q, want %q", client, got, want)
			}
		}
	}
}
