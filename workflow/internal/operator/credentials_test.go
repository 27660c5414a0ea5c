package operator

import (
	"strings"
	"testing"
)

func TestCredentialsAmongArguments(t *testing.T) {
	for arguments, want := range map[string]bool{
		"--hf-token=abcd1234efgh":                 true,
		"--hub_token abcd1234efgh":                true,
		"wandb.api_key=abcd1234efgh":              true,
		"--db=postgres://ada:hunter22@db/x":       true,
		"--auth=hf_" + strings.Repeat("a", 34):    true,
		"--pwd abcd1234efgh":                      true,
		"SERVICE_TOKEN=abcd1234efgh":              true,
		"HF_TOKEN=${inputs.token}":                false,
		"TOKENIZERS_PARALLELISM=disabled":         false,
		"--token ${inputs.token}":                 false,
		"--token $HF_TOKEN":                       false,
		"--token --batch-size":                    false,
		"--pad_token endoftext":                   false,
		"--tokenizer bert-base-uncased":           false,
		"--max_tokens 100000000":                  false,
		"--password /run/secrets/password":        false,
		"token something-positional":              false,
		"--data=https://example.test:8443/a@b.gz": false,
	} {
		argument, next, _ := strings.Cut(arguments, " ")
		if got := passesCredential(argument, next); got != want {
			t.Errorf("%s: got %v", arguments, got)
		}
	}
}
