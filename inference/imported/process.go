package imported

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

const (
	// requestTimeout bounds one request. A process that exceeds it is killed.
	requestTimeout = time.Minute
	// pretrainedRecordTimeout is added for each record of a Transformers model, since a long text takes seconds on a CPU.
	pretrainedRecordTimeout = 5 * time.Second
	// loadTimeout bounds loading a model, which includes importing large libraries.
	loadTimeout = 5 * time.Minute
)

// process is a running runtime process.
type process struct{ *plugin.Process }

// request and response are the messages of the plugin protocol.
type request struct {
	Verb     string            `json:"verb"`
	Folder   string            `json:"folder,omitempty"`
	Settings map[string]string `json:"settings,omitempty"`
	Inputs   []plugin.Tensor   `json:"inputs,omitempty"`
	// Private forbids the process to print or report anything about the inputs.
	Private bool `json:"private,omitempty"`
}

type response struct {
	plugin.Reply
	Inputs  []model.Port    `json:"inputs"`
	Outputs json.RawMessage `json:"outputs"`
	Classes []string        `json:"classes"`
	Records int             `json:"records"`
	Bytes   int64           `json:"bytes"`
	// Settings are stored when the model is registered, and passed to every later load.
	Settings map[string]string `json:"settings"`
	// Verification is the content of a RecordsFile that the runtime has computed with the model's library.
	Verification json.RawMessage `json:"verification"`
	// Modules lists the files and directories at the model's root that the runtime has imported.
	Modules []string `json:"modules"`
	// Notes and Warnings are as in Found. Warnings also apply to a registered model.
	Notes    []string `json:"notes"`
	Warnings []string `json:"warnings"`
	// Defects are known errors in the predictions of a version that an earlier release has registered.
	Defects []string `json:"defects"`
}

// call sends a request and waits for the response.
func (p process) call(r request, timeout time.Duration) (*response, error) {
	resp := new(response)
	err := p.Call(r, resp, timeout)
	var broken *plugin.BrokenError
	switch {
	case resp.Refused:
		return nil, protocol.Errorf(http.StatusBadRequest, "prediction failed: %s", resp.Error)
	case errors.As(err, &broken):
		return nil, &brokenError{fmt.Errorf("the runtime %w", err)}
	case err != nil:
		return nil, err
	}
	return resp, nil
}

// exitError describes how the process exited.
func (p process) exitError() error { return fmt.Errorf("the runtime %w", p.ExitError()) }

// brokenError indicates that a process is unusable and must be replaced.
type brokenError struct{ error }

func (p process) run(inputs []protocol.Tensor, isPrivate bool, timeout time.Duration) ([]protocol.Tensor, error) {
	r := request{Verb: "run", Private: isPrivate}
	memory, offset := p.Memory(), int64(0)
	for _, t := range inputs {
		if _, err := memory.WriteAt(t.Data, offset); err != nil {
			return nil, fmt.Errorf("shared memory: %w", err)
		}
		r.Inputs = append(r.Inputs, plugin.Tensor{Datatype: t.Datatype, Shape: t.Shape, Region: plugin.Region{Offset: offset, Bytes: int64(len(t.Data))}})
		offset += (int64(len(t.Data)) + 63) &^ 63
	}
	resp, err := p.call(r, timeout)
	if err != nil {
		return nil, err
	}
	var found []plugin.Tensor
	if err := json.Unmarshal(resp.Outputs, &found); err != nil {
		return nil, &brokenError{err}
	}
	info, err := memory.Stat()
	if err != nil {
		return nil, err
	}
	outputs := make([]protocol.Tensor, len(found))
	for i, f := range found {
		if f.Offset < 0 || f.Bytes < 0 || f.Bytes > info.Size()-f.Offset {
			return nil, &brokenError{fmt.Errorf("the runtime returned an invalid result: output %d is outside the shared memory region", i)}
		}
		outputs[i] = protocol.Tensor{Datatype: f.Datatype, Shape: f.Shape, Data: make([]byte, f.Bytes)}
		if _, err := memory.ReadAt(outputs[i].Data, f.Offset); err != nil {
			return nil, fmt.Errorf("shared memory: %w", err)
		}
	}
	return outputs, nil
}
