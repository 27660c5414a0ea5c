package agent

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
)

func TestCommandsInheritTheNodesHubAndCertificates(t *testing.T) {
	private := filepath.Join(t.TempDir(), "ca.pem")
	node := "HF_ENDPOINT=mirror HF_HOME=/hf HF_HUB_CACHE=/hub SSL_CERT_DIR=/etc SSL_CERT_FILE=" + private
	user := &uid.User{ID: uid.DefaultRange.Last}
	for name, test := range map[string]struct {
		user          *uid.User
		step          map[string]string
		offline, want string
	}{
		"the agent's user": {want: node},
		"the step's own settings": {
			step: map[string]string{"HF_ENDPOINT": "other", "HF_HOME": "/own"},
			want: "HF_ENDPOINT=other HF_HOME=/own SSL_CERT_DIR=/etc SSL_CERT_FILE=" + private,
		},
		"a run's user":                    {user: user, offline: "0", want: "HF_ENDPOINT=mirror SSL_CERT_DIR=/etc"},
		"a run's user on an offline node": {user: user, offline: "1", want: "HF_ENDPOINT=mirror HF_HOME=/hf HF_HUB_CACHE=/hub SSL_CERT_DIR=/etc"},
	} {
		r := &runner{cfg: Config{Environment: append(strings.Fields(node), "HF_TOKEN=secret", "HF_HUB_OFFLINE="+test.offline)}}
		environment := r.commandEnvironment(&weirv1.TaskSpec{Environment: test.step}, &workdir.Dir{User: test.user})
		var found []string
		for _, variable := range []string{"HF_TOKEN", "HF_ENDPOINT", "HF_HOME", "HF_HUB_CACHE", "SSL_CERT_DIR", "SSL_CERT_FILE"} {
			if value := taskenv.Lookup(environment, variable); value != "" {
				found = append(found, variable+"="+value)
			}
		}
		if got := strings.Join(found, " "); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}

func TestProgramsInheritThePassedVariables(t *testing.T) {
	r := &runner{cfg: Config{
		Environment: []string{"NCCL_IB_HCA=mlx5", "FI_PROVIDER=efa", "FI_PROVIDER_PATH=/opt", "KEY=secret"}, PassVariables: []string{"NCCL_*", "FI_PROVIDER"},
	}}
	for kind, environment := range map[string][]string{
		"a command":          r.commandEnvironment(&weirv1.TaskSpec{}, &workdir.Dir{}),
		"a worker's program": plugin.Environment(append(r.cfg.programVariables(), r.cfg.Environment...), "", ""),
	} {
		for name, want := range map[string]string{"NCCL_IB_HCA": "mlx5", "FI_PROVIDER": "efa", "FI_PROVIDER_PATH": "", "KEY": ""} {
			if got := taskenv.Lookup(environment, name); got != want {
				t.Errorf("%s has %s=%q, want %q", kind, name, got, want)
			}
		}
	}
}
