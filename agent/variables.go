package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/workflow"
)

// downloadVariables returns the variables that direct a command to the node's hub mirror, model caches and CA
// certificates. It omits any variable that would break an otherwise working command.
func downloadVariables(node []string, spec *weirv1.TaskSpec, hasOwnUser bool) []string {
	isOffline := slices.Contains([]string{"1", "ON", "YES", "TRUE"}, strings.ToUpper(taskenv.Lookup(node, "HF_HUB_OFFLINE")))
	return slices.DeleteFunc(slices.Clone(node), func(variable string) bool {
		switch name, value, _ := strings.Cut(variable, "="); {
		case name == "HF_HUB_CACHE" && spec.GetEnvironment()["HF_HOME"] != "": // It would override the step's choice.
			return true
		case slices.Contains(plugin.ModelCacheVariables, name): // A run's user cannot download into the agent's cache.
			return hasOwnUser && !isOffline
		case slices.Contains(plugin.CertificateVariables, name):
			return hasOwnUser && !uid.IsPublic(value)
		default:
			return !slices.Contains(plugin.HubVariables, name)
		}
	})
}

// passes reports whether PassVariables names a variable.
func (c *Config) passes(name string) bool {
	return slices.ContainsFunc(c.PassVariables, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return name == pattern || (isPrefix && strings.HasPrefix(name, prefix))
	})
}

// programVariables returns the variables through which a worker passes the variables in PassVariables to its programs. It
// omits the variables that select devices, which are set later.
func (c *Config) programVariables() (variables []string) {
	for _, variable := range c.Environment {
		if name, _, _ := strings.Cut(variable, "="); c.passes(name) && !slices.Contains(engineVariables, name) {
			variables = append(variables, plugin.SecretPrefix+variable)
		}
	}
	return variables
}

// modelVariables returns the variables through which a worker passes the "environment" of a train step to the model's
// program. They use the prefix of secrets, so that they cannot reconfigure the worker itself.
func modelVariables(spec *weirv1.TaskSpec) (variables []string) {
	var config struct{ Environment map[string]string }
	if spec.GetRole() != weirv1.Role_ROLE_WORKER || !workflow.TraitsOf(spec.GetOperator()).BuiltInLoop() {
		return nil
	}
	if json.Unmarshal([]byte(spec.GetConfig()), &config) != nil || len(config.Environment) == 0 {
		return nil // The worker reports invalid settings.
	}
	for _, name := range slices.Sorted(maps.Keys(config.Environment)) {
		variables = append(variables, plugin.SecretPrefix+name+"="+config.Environment[name])
	}
	// A forked program has already imported PyTorch, and would miss the variables that are read at startup.
	return append(variables, "WEIR_PARENT=")
}

// systemRoots are the usual locations of the system's CA certificates.
var systemRoots = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"}

// withMLflow returns the spec of a command with the variables that direct the MLflow client to its run, if the step
// requests them. The token is one of the task's secrets.
func (r *runner) withMLflow(ctx context.Context, spec *weirv1.TaskSpec, w *workdir.Dir) (*weirv1.TaskSpec, error) {
	certificates := []byte(spec.GetMlflowCertificates())
	if len(certificates) == 0 {
		return spec, nil
	}
	for _, path := range systemRoots { // A coordinator may present a public certificate instead.
		if roots, err := os.ReadFile(path); err == nil {
			certificates = append(certificates, roots...)
			break
		}
	}
	path := filepath.Join(w.Path, "mlflow.pem")
	if err := os.WriteFile(path, certificates, 0o644); err != nil {
		return nil, fmt.Errorf("write the certificates for MLflow: %w", err)
	}
	variables := map[string]string{
		"MLFLOW_TRACKING_URI":              "https://" + firstReachable(ctx, r.addresses()),
		"MLFLOW_TRACKING_SERVER_CERT_PATH": path,
		"MLFLOW_RUN_ID":                    taskspec.RunID(spec.GetTaskId()),
	}
	maps.Copy(variables, spec.GetEnvironment())
	spec = proto.CloneOf(spec)
	spec.Environment = variables
	return spec, nil
}

// firstReachable returns the first address that accepts connections, or else the first one. The MLflow client takes a
// single address, and every coordinator forwards to the leader.
func firstReachable(ctx context.Context, addresses []string) string {
	dialer := net.Dialer{Timeout: timescale.Of(time.Second)}
	for _, address := range addresses {
		if conn, err := dialer.DialContext(ctx, "tcp", address); err == nil {
			_ = conn.Close() // nothing was written
			return address
		}
	}
	return addresses[0]
}
