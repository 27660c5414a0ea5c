package taskenv

import (
	"errors"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/security/redact"
)

// Secrets are the team secrets that a task's user code receives in its environment. The Redactor removes their values
// from the task's output.
type Secrets struct {
	*redact.Redactor
	variables []string // "NAME=value"
}

// SecretsOf returns a task's secrets. The error lists those that the leader could not resolve.
func SecretsOf(spec *weirv1.TaskSpec) (s Secrets, err error) {
	var values [][]byte
	for _, secret := range spec.GetSecrets() {
		if secret.GetProblem() != "" {
			err = errors.Join(err, errors.New(secret.GetProblem()))
			continue
		}
		values = append(values, secret.GetValue())
		s.variables = append(s.variables, secret.GetVariable()+"="+string(secret.GetValue()))
	}
	s.Redactor = redact.New(values...)
	return s, err
}

// With returns a copy of s that redacts the given values in addition to the secrets of spec.
func (s Secrets) With(spec *weirv1.TaskSpec, values [][]byte) Secrets {
	for _, secret := range spec.GetSecrets() {
		values = append(values, secret.GetValue())
	}
	s.Redactor = redact.New(values...)
	return s
}

// AddTo adds the secrets to a task's environment. For Weir's processes the names are prefixed, so that the secrets
// reach the programs that they start but cannot reconfigure the processes themselves.
func (s Secrets) AddTo(launch *process.Launch) {
	for _, variable := range s.variables {
		if launch.Spec.GetRole() != weirv1.Role_ROLE_COMMAND {
			variable = plugin.SecretPrefix + variable
		}
		launch.Environment = append(launch.Environment, variable)
	}
}
