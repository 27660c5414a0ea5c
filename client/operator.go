package client

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

// StoreOperator uploads a workflow's code and default input files, and returns the version that registers it as an
// operator. The version is self-contained: it does not depend on the local directory.
func (s *Submission) StoreOperator(ctx context.Context, control weirv1.ControlClient, progress Progress) (*weirv1.NamedVersion, error) {
	u := newUploader(control, progress)
	if err := u.storeCode(ctx, s); err != nil {
		return nil, fmt.Errorf("upload the workflow's code: %w", err)
	}
	registered := workflow.Registered{
		Spec: s.Request.GetSpec(), Files: s.Request.GetWorkflows(), Code: make(map[string]json.RawMessage), Inputs: make(map[string]json.RawMessage),
	}
	size := uint64(len(registered.Spec))
	for _, text := range registered.Files {
		size += uint64(len(text))
	}
	for _, dir := range s.Request.GetCode() {
		content := dir.GetContent()
		file, err := json.Marshal(cas.File{Name: "code", Folder: true, Digest: content.GetDigest(), Bytes: int64(content.GetBytes())})
		if err != nil {
			return nil, err
		}
		registered.Code[dir.GetName()] = file
		size += content.GetBytes()
	}
	for input, value := range s.Request.GetInputs() {
		isFile := func(in workflow.Input) bool { return in.Name == input && in.Kind == workflow.File }
		if !strings.Contains(input, "#") && !slices.ContainsFunc(s.Workflow.Inputs(), isFile) {
			continue
		}
		var path string
		if json.Unmarshal([]byte(value), &path) != nil || !filepath.IsAbs(path) {
			continue // Registry names and URLs do not depend on this machine.
		}
		var data *weirv1.NamedVersion
		var err error
		if isDirectory(path) && s.Workflow.CommandReads(input, value) {
			data, _, err = StoreDirectory(ctx, control, path, progress)
		} else {
			data, err = StoreData(ctx, control, []string{path}, progress)
		}
		if err != nil {
			return nil, fmt.Errorf("upload the default of input %s: %w", input, err)
		}
		if !strings.Contains(input, "#") {
			input = "#" + input
		}
		registered.Inputs[input] = json.RawMessage(data.Value)
		size += data.Bytes
	}
	value, err := json.Marshal(registered)
	return &weirv1.NamedVersion{Kind: "workflow", Name: s.Workflow.Name, Value: string(value), Bytes: size}, err
}
