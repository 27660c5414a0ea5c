package operator

import (
	"strings"
	"testing"
)

func TestCredentialsAmongArguments(t *testing.T) {
	for arguments, want := range map[string]evidence{
		"--hf-token=abcd1234efgh":                             certainCredential,
		"--hub_token abcd1234efgh":                            certainCredential,
		"wandb.api_key=abcd1234efgh":                          certainCredential,
		"--db=postgres://ada:hunter22@db/x":                   certainCredential,
		"--auth=hf_" + strings.Repeat("a", 34):                certainCredential,
		"--pwd abcd1234efgh":                                  certainCredential,
		"--password correcthorse":                             certainCredential,
		"SERVICE_TOKEN=abcd1234efgh":                          certainCredential,
		"--secret my-secret-v2":                               possibleCredential,
		"OPENAI_API_KEY=not-needed":                           possibleCredential,
		"HF_TOKEN=${inputs.token}":                            noCredential,
		"password=os.environ['PASSWORD']":                     noCredential,
		"TOKENIZERS_PARALLELISM=disabled":                     noCredential,
		"--token ${inputs.token}":                             noCredential,
		`--token "$HF_TOKEN"`:                                 noCredential,
		"--token --batch-size":                                noCredential,
		"--pad_token endoftext":                               noCredential,
		"--tokenizer bert-base-uncased":                       noCredential,
		"--max_tokens 100000000":                              noCredential,
		"--password /run/secrets/password":                    noCredential,
		"token something-positional":                          noCredential,
		"--data=https://example.test:8443/a@b.gz":             noCredential,
		"docker://ubuntu:24.04@sha256:0123":                   noCredential,
		"sk-learn-baseline-with-a-very-long-descriptive-name": noCredential,
	} {
		argument, next, _ := strings.Cut(arguments, " ")
		if got := evidenceOf(argument, next); got != want {
			t.Errorf("%s: got %v, want %v", arguments, got, want)
		}
	}
}
