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

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/serve/discovery"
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
	// ClusterID is the identity that the blob store must carry.
	ClusterID string `json:"cluster_id,omitempty"`
	// TaskPorts is the port range on which tasks listen.
	TaskPorts PortRange `json:"task_ports,omitzero"`
	LogLevel  string    `json:"log_level"`
	LogFormat string    `json:"log_format"`
	// LogLimitBytes is as in Config.
	LogLimitBytes int64 `json:"log_limit_bytes,omitempty"`
	// Environment has the agent's nodeVariables and, unless Storage is a proxy, the blob store credentials. It overrides
	// the machine's environment.
	Environment []string `json:"environment,omitempty"`
	// Reports is the blob key prefix under which tasks store their statuses.
	Reports string `json:"reports"`
}

// newEngineTask returns a task with its JSON Order. proxy is the URL of the task's store proxy, or "". If there is a
// proxy, it alone gets the store's URL and credentials.
func (r *runner) newEngineTask(spec *weirv1.TaskSpec, statusRoot, proxy string) (engine.Task, error) {
	task := engine.Task{Spec: spec}
	text, err := protojson.Marshal(spec)
	if err != nil {
		return task, err
	}
	settings := Settings{
		Node: r.cfg.Node, Coordinators: r.addresses(), Authority: r.authority(), Storage: r.cfg.Storage,
		LogLevel: r.cfg.TaskLogLevel, LogFormat: r.cfg.TaskLogFormat, Reports: statusRoot, TaskPorts: r.cfg.TaskPorts,
		LogLimitBytes: r.cfg.LogLimitBytes, ClusterID: r.cfg.clusterID(),
	}
	store := ProxySettings{Storage: r.cfg.Storage}
	for _, variable := range r.cfg.Environment {
		if name, _, _ := strings.Cut(variable, "="); bucket.IsVariable(name) {
			store.Environment = append(store.Environment, variable)
		} else if slices.Contains(nodeVariables, name) {
			settings.Environment = append(settings.Environment, variable)
		}
	}
	if spec.GetRole() == weirv1.Role_ROLE_SERVE {
		settings.Environment = append(settings.Environment, discovery.TracingVariables(r.cfg.Environment)...)
	}
	if proxy == "" {
		settings.Environment = append(settings.Environment, store.Environment...)
	} else {
		settings.Storage = proxy
		if task.ProxySettings, err = json.Marshal(store); err != nil {
			return task, err
		}
	}
	task.Order, err = json.Marshal(Order{settings, text})
	return task, err
}

// TaskSpec decodes the order's spec.
func (o Order) TaskSpec() (*weirv1.TaskSpec, error) {
	spec := new(weirv1.TaskSpec)
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(o.Spec, spec); err != nil {
		return nil, fmt.Errorf("read the task spec: %w", err)
	}
	return spec, nil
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
