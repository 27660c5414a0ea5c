package agent

import (
	"errors"
	"io"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/security/redact"
)

// secrets are values that the programs of people in a task find in their environment. What these write has none of them.
type secrets struct {
	*redact.Redactor
	variables []string // "NAME=value"
}

// secretsOf returns those of a task. The error says which one it lacks.
func secretsOf(spec *weirv1.TaskSpec) (s secrets, err error) {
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

// and returns the secrets of a task with more values that its log must not have.
func (s secrets) and(spec *weirv1.TaskSpec, values [][]byte) secrets {
	for _, secret := range spec.GetSecrets() {
		values = append(values, secret.GetValue())
	}
	s.Redactor = redact.New(values...)
	return s
}

// addTo puts the secrets into the environment of a task. Weir's own processes hand them on to the programs that they start.
func (s secrets) addTo(launch *Launch) {
	for _, variable := range s.variables {
		if launch.Spec.GetRole() != weirv1.Role_ROLE_COMMAND {
			variable = plugin.SecretPrefix + variable
		}
		launch.Environment = append(launch.Environment, variable)
	}
}

// outlet is where a task writes to its log, and where this agent adds notes of its own.
type outlet struct {
	mu sync.Mutex // guards what follows
	to io.WriteCloser
	// lines is the end of the way.
	*lines
}

// newOutlet begins a stream without the secrets.
func (s secrets) newOutlet(journal *journal, name string) *outlet {
	end := journal.stream(name)
	return &outlet{to: s.Writer(end), lines: end}
}

func (s *outlet) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.to.Write(p)
}

// end hands on what was held back, and a last line that was not ended.
func (s *outlet) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.to.Close() // lines never fail
	s.lines.end()
}
