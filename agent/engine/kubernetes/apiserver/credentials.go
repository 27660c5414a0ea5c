package apiserver

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

// userSettings is a user entry of a kubeconfig.
type userSettings struct {
	Certificate     string      `yaml:"client-certificate"`
	CertificateData string      `yaml:"client-certificate-data"`
	Key             string      `yaml:"client-key"`
	KeyData         string      `yaml:"client-key-data"`
	Token           string      `yaml:"token"`
	TokenFile       string      `yaml:"tokenFile"`
	Name            string      `yaml:"username"`
	Password        string      `yaml:"password"`
	Plugin          *execPlugin `yaml:"exec"`
}

// execPlugin is a credential plugin, such as those of cloud providers.
type execPlugin struct {
	Version   string   `yaml:"apiVersion"`
	Command   string   `yaml:"command"`
	Arguments []string `yaml:"args"`
	Variables []struct {
		Name  string `yaml:"name"`
		Value string `yaml:"value"`
	} `yaml:"env"`
	Hint string `yaml:"installHint"`
}

// inlineOrFile returns the base64-decoded inline data if there is any, or else the contents of the file at path, if
// set.
func inlineOrFile(encoded, path string) ([]byte, error) {
	if encoded != "" {
		return base64.StdEncoding.DecodeString(encoded)
	}
	if path == "" {
		return nil, nil
	}
	return os.ReadFile(path)
}

// rereadAfter is how long credentials from files are cached, since they are rotated periodically.
const rereadAfter = time.Minute

// credentials caches a user's token and client certificate, and reloads them when they expire.
type credentials struct {
	settings userSettings

	mu        sync.Mutex // guards the fields below
	token     string
	cert      *tls.Certificate
	expiresAt time.Time // when the cache expires
}

func (s userSettings) credentials() (*credentials, error) {
	hasCertificate := s.Certificate != "" || s.CertificateData != ""
	hasKey := s.Key != "" || s.KeyData != ""
	if s.Plugin == nil && hasCertificate != hasKey {
		return nil, errors.New("the kubeconfig's user needs both client-certificate and client-key")
	}
	return &credentials{settings: s}, nil
}

// authorize sets the Authorization header of a request.
func (c *credentials) authorize(ctx context.Context, request *http.Request) error {
	token, _, err := c.current(ctx)
	if err != nil {
		return err
	}
	switch {
	case token != "":
		request.Header.Set("Authorization", "Bearer "+token)
	case c.settings.Name != "":
		request.SetBasicAuth(c.settings.Name, c.settings.Password)
	}
	return nil
}

// certificate returns the client certificate for a TLS handshake.
func (c *credentials) certificate(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	_, cert, err := c.current(request.Context())
	return cmp.Or(cert, new(tls.Certificate)), err
}

// invalidate clears the cache, and reports whether reloading may yield new credentials.
func (c *credentials) invalidate() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expiresAt = time.Time{}
	return c.settings.Plugin != nil || c.settings.TokenFile != ""
}

func (c *credentials) current(ctx context.Context) (token string, pair *tls.Certificate, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.expiresAt) {
		return c.token, c.cert, nil
	}
	s := c.settings
	var certificate, key []byte
	expiresAt := time.Now().Add(rereadAfter)
	if s.Plugin != nil {
		token, certificate, key, expiresAt, err = s.Plugin.run(ctx)
	} else {
		token = s.Token
		if s.TokenFile != "" {
			var content []byte
			content, err = os.ReadFile(s.TokenFile)
			token = strings.TrimSpace(string(content))
		}
		if err == nil {
			certificate, err = inlineOrFile(s.CertificateData, s.Certificate)
		}
		if err == nil {
			key, err = inlineOrFile(s.KeyData, s.Key)
		}
	}
	if err == nil && len(certificate) > 0 {
		var read tls.Certificate
		read, err = tls.X509KeyPair(certificate, key)
		pair = &read
	}
	if err != nil {
		return "", nil, fmt.Errorf("read the Kubernetes credentials: %w", err)
	}
	c.token, c.cert, c.expiresAt = token, pair, expiresAt
	return token, pair, nil
}

// run executes the plugin. Credentials without an expiration time are valid for a year.
func (p *execPlugin) run(ctx context.Context) (token string, certificate, key []byte, until time.Time, err error) {
	fail := func(err error) (string, []byte, []byte, time.Time, error) {
		return "", nil, nil, time.Time{}, fmt.Errorf("%s: %w", p.Command, err)
	}
	request, err := json.Marshal(map[string]any{"apiVersion": p.Version, "kind": "ExecCredential", "spec": map[string]any{"interactive": false}})
	if err != nil {
		return fail(err)
	}
	command := exec.CommandContext(ctx, p.Command, p.Arguments...)
	command.Env = append(os.Environ(), "KUBERNETES_EXEC_INFO="+string(request))
	for _, v := range p.Variables {
		command.Env = append(command.Env, v.Name+"="+v.Value)
	}
	var stderr bytes.Buffer
	command.Stderr = &stderr
	output, err := command.Output()
	if errors.Is(err, exec.ErrNotFound) && p.Hint != "" {
		return fail(fmt.Errorf("%w: %s", err, strings.TrimSpace(p.Hint)))
	}
	if err != nil {
		return fail(fmt.Errorf("%w: %s", err, bytes.TrimSpace(stderr.Bytes())))
	}
	var response struct {
		Status struct {
			Token       string    `json:"token"`
			Certificate string    `json:"clientCertificateData"`
			Key         string    `json:"clientKeyData"`
			Expires     time.Time `json:"expirationTimestamp"`
		} `json:"status"`
	}
	if err := json.Unmarshal(output, &response); err != nil {
		return fail(fmt.Errorf("invalid output: %w", err))
	}
	status := response.Status
	if status.Token == "" && status.Certificate == "" {
		return fail(errors.New("no credentials returned"))
	}
	if status.Expires.IsZero() {
		status.Expires = time.Now().AddDate(1, 0, 0)
	}
	return status.Token, []byte(status.Certificate), []byte(status.Key), status.Expires, nil
}
