package agent

import (
	"errors"
	"io"
	"sync"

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
func (s Secrets) AddTo(launch *Launch) {
	for _, variable := range s.variables {
		if launch.Spec.GetRole() != weirv1.Role_ROLE_COMMAND {
			variable = plugin.SecretPrefix + variable
		}
		launch.Environment = append(launch.Environment, variable)
	}
}

// Stream is the standard output or standard error of a task. It redacts secrets, and is safe for concurrent use, so the
// agent can add notes to it.
type Stream struct {
	mu sync.Mutex // guards the fields below
	to io.WriteCloser
	// lineWriter receives the redacted output.
	*lineWriter
}

// Stream returns a writer for the named stream, "stdout" or "stderr".
func (s Secrets) newOutlet(shipper *Shipper, name string) *Stream {
	end := shipper.newLineWriter(name)
	return &Stream{to: s.Writer(end), lineWriter: end}
}

func (s *Stream) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.to.Write(p)
}

// Flush writes the output that the redactor has held back, and an unterminated last line. It is called once, after the
// last write.
func (s *Stream) Flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.to.Close() // a lineWriter never fails
	s.lineWriter.finish()
}
