package agent

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/discovery"
)

// Order is everything that `weir task run` needs to run one task on an engine's machine. It contains secrets.
type Order struct {
	Settings Settings `json:"settings"`
	// Spec is the weirv1.TaskSpec in protobuf JSON.
	Spec json.RawMessage `json:"spec"`
}

// Settings are the agent's settings that tasks need on every machine.
type Settings struct {
	// Node is the name of the node that represents the engine.
	Node         string   `json:"node"`
	Coordinators []string `json:"coordinators"`
	// Authority is the certificate authority by which tasks authenticate the coordinators.
	Authority string `json:"authority,omitempty"`
	Storage   string `json:"storage"`
	// TaskPorts is the port range on which tasks listen.
	TaskPorts PortRange `json:"task_ports,omitzero"`
	LogLevel  string    `json:"log_level"`
	LogFormat string    `json:"log_format"`
	// LogLimitBytes is as in Config.
	LogLimitBytes int64 `json:"log_limit_bytes,omitempty"`
	// Environment has the blob store credentials and the agent's nodeVariables. It overrides the machine's environment.
	Environment []string `json:"environment,omitempty"`
	// Reports is the blob key prefix under which tasks store their statuses.
	Reports string `json:"reports"`
}

// credentialPrefixes are the name prefixes of the variables that hold blob store credentials.
var credentialPrefixes = []string{"AWS_", "AZURE_", "GOOGLE_"}

// encodeOrder returns the JSON Order for a task.
func (r *runner) encodeOrder(spec *weirv1.TaskSpec, statusPrefix string) ([]byte, error) {
	text, err := protojson.Marshal(spec)
	if err != nil {
		return nil, err
	}
	settings := Settings{
		Node: r.cfg.Node, Coordinators: r.addresses(), Authority: r.authority(), Storage: r.cfg.Storage,
		LogLevel: r.cfg.TaskLogLevel, LogFormat: r.cfg.TaskLogFormat, Reports: statusPrefix, TaskPorts: r.cfg.TaskPorts,
		LogLimitBytes: r.cfg.LogLimitBytes,
	}
	for _, variable := range r.cfg.Environment {
		name, _, _ := strings.Cut(variable, "=")
		isCredential := slices.ContainsFunc(credentialPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if isCredential || slices.Contains(nodeVariables, name) {
			settings.Environment = append(settings.Environment, variable)
		}
	}
	if spec.GetRole() == weirv1.Role_ROLE_SERVE {
		settings.Environment = append(settings.Environment, discovery.TracingVariables(r.cfg.Environment)...)
	}
	return json.Marshal(Order{settings, text})
}

// ReadOrders reads a sequence of JSON values, each of which is an order or a list of orders.
func ReadOrders(from io.Reader) (values [][]Order, err error) {
	for decoder := json.NewDecoder(from); ; {
		var raw json.RawMessage
		if err := decoder.Decode(&raw); errors.Is(err, io.EOF) {
			return values, nil
		} else if err != nil {
			return nil, fmt.Errorf("read task specs: %w", err)
		}
		orders := make([]Order, 1)
		dst := any(&orders[0])
		if bytes.HasPrefix(bytes.TrimSpace(raw), []byte("[")) {
			dst = &orders
		}
		if err := json.Unmarshal(raw, dst); err != nil {
			return nil, fmt.Errorf("read task specs: %w", err)
		}
		values = append(values, orders)
	}
}
