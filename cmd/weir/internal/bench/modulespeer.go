package bench

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/weir-ml/weir/internal/plugin"
)

//go:embed modulesnets.py modulespeer.py
var moduleScripts embed.FS

// runtimePeer is the process of modulespeer.py.
type runtimePeer struct {
	calls   *json.Encoder
	results *json.Decoder
	stop    func() error
}

// startRuntimePeer starts the peer from a copy of moduleScripts in dir. Its errors go to messages.
func startRuntimePeer(ctx context.Context, dir string, messages io.Writer) (_ *runtimePeer, err error) {
	library, err := plugin.PythonPackage()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, library.Close())
		}
	}()
	command := exec.CommandContext(ctx, plugin.Interpreter(), "-B", filepath.Join(dir, "modulespeer.py"))
	command.Env, command.Stderr = append(os.Environ(), "PYTHONPATH="+library.Path()), messages
	in, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := startChild(command); err != nil {
		return nil, err
	}
	stop := func() error { return errors.Join(in.Close(), command.Wait(), library.Close()) }
	return &runtimePeer{calls: json.NewEncoder(in), results: json.NewDecoder(out), stop: stop}, nil
}

// call calls a method of the class Peer, and decodes its result.
func (p *runtimePeer) call(result any, method string, arguments ...any) error {
	err := p.calls.Encode(map[string]any{"method": method, "arguments": arguments})
	if err == nil {
		err = p.results.Decode(result)
	}
	if err != nil {
		return fmt.Errorf("ONNX Runtime: %s: %w", method, err)
	}
	return nil
}
