package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/weir-ml/weir/agent/internal/device"
	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
)

// servingDir is the state directory of the processes that outlive the agent. One agent at a time locks it:
//
//	lock         locked by the running agent
//	routes       the routing table, which the gateway watches
//	gateway.*    the gateway's address, state and log
//	tasks/TASK/  a serving process: record.json, output, upload position and metrics
type servingDir struct {
	path string
	lock *os.File
}

// servingLockTimeout is how long a new agent waits for its predecessor to exit.
const servingLockTimeout = 10 * time.Second

// openServingDir creates the directory and locks it until close is called.
func openServingDir(path string) (*servingDir, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Join(path, "tasks"), 0o700); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(filepath.Join(path, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := wait.Flock(file, servingLockTimeout); err != nil {
		_ = file.Close() // only releases the lock
		return nil, fmt.Errorf("another agent on this machine uses %s; give each agent a separate directory with --serving (%w)", path, err)
	}
	return &servingDir{path: path, lock: file}, nil
}

func (s *servingDir) close() {
	if s != nil {
		_ = s.lock.Close() // only releases the lock
	}
}

// processDir is the state directory of one serving process.
type processDir struct{ path string }

func (s *servingDir) processDir(taskID string) processDir {
	return processDir{filepath.Join(s.path, "tasks", strings.ReplaceAll(taskID, "/", ":"))}
}

func (d processDir) output() string  { return filepath.Join(d.path, "output") }
func (d processDir) devices() string { return filepath.Join(d.path, "devices.json") }
func (d processDir) metrics() string { return filepath.Join(d.path, "task.prom") }

// processRecord is what the next agent needs to adopt a serving process.
type processRecord struct {
	Identity process.Identity `json:"trace"`
	// Version is the Weir release that the process runs; see Agent.servingVersion.
	Version string `json:"version"`
	// Spec is the weirv1.TaskSpec in protobuf JSON.
	Spec json.RawMessage `json:"spec"`

	spec *weirv1.TaskSpec
}

func (d processDir) write(spec *weirv1.TaskSpec, identity process.Identity, version string) error {
	text, err := protojson.Marshal(spec)
	if err != nil {
		return err
	}
	content, err := json.Marshal(processRecord{Identity: identity, Version: version, Spec: text})
	if err != nil {
		return err
	}
	path := filepath.Join(d.path, "record.json")
	if err := os.WriteFile(path+".new", content, 0o600); err != nil { // no fsync: the process does not survive a reboot either
		return err
	}
	return os.Rename(path+".new", path)
}

func (d processDir) read() (*processRecord, error) {
	content, err := os.ReadFile(filepath.Join(d.path, "record.json"))
	if err != nil {
		return nil, err
	}
	known := &processRecord{spec: new(weirv1.TaskSpec)}
	if err := json.Unmarshal(content, known); err != nil {
		return nil, err
	}
	return known, protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(known.Spec, known.spec)
}

// remove deletes the directory. The process must have exited.
func (d processDir) remove() { _ = os.RemoveAll(d.path) } // leftovers are small

// records returns the records of the processes that earlier agents left running. It deletes unreadable records; the
// coordinators stop the corresponding processes (Q3).
func (s *servingDir) records() (known []*processRecord, err error) {
	entries, err := os.ReadDir(filepath.Join(s.path, "tasks"))
	for _, entry := range entries {
		state := processDir{filepath.Join(s.path, "tasks", entry.Name())}
		found, readErr := state.read()
		if readErr != nil {
			if !errors.Is(readErr, fs.ErrNotExist) {
				err = errors.Join(err, readErr)
			}
			state.remove()
			continue
		}
		known = append(known, found)
	}
	return known, err
}

// saveDevices records the devices of a serving process for the next agent. It is called before the process starts.
func (d processDir) saveDevices(devices []device.Device) error {
	if len(devices) == 0 {
		return nil
	}
	content, err := json.Marshal(devices)
	if err != nil {
		return err
	}
	return os.WriteFile(d.devices(), content, 0o600)
}

// loadDevices returns the devices that saveDevices recorded, if any.
func (d processDir) loadDevices() (owned []device.Device, err error) {
	content, err := os.ReadFile(d.devices())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(content, &owned)
	}
	return owned, err
}
