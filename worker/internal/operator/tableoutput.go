package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/taskid"
)

// tableOutput writes a step's output table to the blob store. After each section it saves a resume state, so that a
// replacement process continues from there and each record is written exactly once.
type tableOutput struct {
	name        string
	encoder     *dataloader.Encoder
	newEncoder  func() (*dataloader.Encoder, error)
	writer      *cas.Writer
	store       blob.Store
	key         string // blob key of the resume state; empty if the table is not resumable
	fingerprint string // identifies the table's inputs, so that stale resume states are ignored
	progress    any    // points to the caller's part of the resume state
}

// resumeState records how much of a table has been written. It is a stored format, so Fingerprint keeps the JSON key
// "purpose" for compatibility.
type resumeState struct {
	Fingerprint string          `json:"purpose"`
	Encoder     json.RawMessage `json:"encoder"`
	Writer      json.RawMessage `json:"writer"`
	Progress    json.RawMessage `json:"progress"`
}

// maxResumeBytes limits a resume state, which holds one chunk in base64 and the row group metadata.
const maxResumeBytes = 256 << 20

// planCopy is source.PlanCopy, and warns of the columns whose type changes.
func (step Step) planCopy(ctx context.Context, open dataloader.Opener, source dataloader.Source, columns []string, to string) (*dataloader.Copy, error) {
	c, err := source.PlanCopy(ctx, open, columns, to)
	if err != nil {
		return nil, err
	}
	for _, note := range c.Notes {
		step.Notes.Notef("%s", note)
	}
	return c, nil
}

// newTableOutput starts a table.
func newTableOutput(ctx context.Context, step Step, name string, fields []dataloader.Field, markers model.Markers) (*tableOutput, error) {
	o := &tableOutput{name: name, store: step.Store, writer: cas.New(step.Store).Writer(ctx)}
	o.newEncoder = func() (*dataloader.Encoder, error) { return dataloader.NewEncoder(name, fields, markers) }
	var err error
	if o.encoder, err = o.newEncoder(); err != nil {
		return nil, Permanent(err)
	}
	return o, nil
}

// resumable makes an empty table resumable, and continues one with the same fingerprint that an earlier process of the step has
// started. fingerprint must cover everything that determines the content. The result is saved and restored with the table.
func resumable[Progress any](ctx context.Context, step Step, o *tableOutput, fingerprint string) *Progress {
	progress := new(Progress)
	id, err := taskid.Parse(step.Spec.GetTaskId())
	if err != nil { // The step runs outside a cluster.
		return progress
	}
	o.key, o.fingerprint, o.progress = path.Join("checkpoints", id.Run, id.Step, "output.json"), fingerprint, progress // It is deleted with the run.
	switch err := o.resume(ctx); {
	case err == nil:
		step.Logger.Info("resuming the output table", "records", o.encoder.Records)
	case !errors.Is(err, blob.ErrNotFound): // ErrNotFound is the usual case: there is nothing to resume.
		step.Logger.Info("restarting the output table from the beginning", "reason", err)
	}
	return progress
}

func (o *tableOutput) resume(ctx context.Context) error {
	content, err := o.store.Get(ctx, o.key, maxResumeBytes)
	if err != nil {
		return err
	}
	var state resumeState
	if err := json.Unmarshal(content, &state); err != nil {
		return err
	}
	if state.Fingerprint != o.fingerprint {
		return errors.New("the settings or the data have changed")
	}
	writer, err := cas.New(o.store).Resume(ctx, state.Writer)
	if err != nil {
		return err
	}
	encoder, err := o.newEncoder()
	if err != nil {
		return err
	}
	if err := encoder.Restore(state.Encoder); err != nil {
		return err
	}
	if err := json.Unmarshal(state.Progress, o.progress); err != nil {
		return err
	}
	o.writer, o.encoder = writer, encoder
	return nil
}

// add appends a record.
func (o *tableOutput) add(ctx context.Context, record []string) error {
	if err := o.encoder.Add(record); err != nil {
		return Permanent(fmt.Errorf("%s, record %d: %w", o.name, o.encoder.Records, err))
	}
	if !o.encoder.IsFull() {
		return nil
	}
	if err := o.flush(); err != nil || o.key == "" {
		return err
	}
	state := resumeState{Fingerprint: o.fingerprint}
	var err error
	if state.Encoder, err = o.encoder.State(); err != nil {
		return err
	}
	if state.Writer, err = o.writer.State(); err != nil {
		return err
	}
	if state.Progress, err = json.Marshal(o.progress); err != nil {
		return err
	}
	content, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return o.store.PutUnsynced(ctx, o.key, content) // If it is lost, the table restarts.
}

func (o *tableOutput) flush() error {
	section, err := o.encoder.Section()
	if err != nil {
		return err
	}
	_, err = o.writer.Write(section)
	return err
}

// close finishes the table and returns it once it is fully stored.
func (o *tableOutput) close(ctx context.Context) (cas.File, error) {
	if err := o.flush(); err != nil {
		return cas.File{}, err
	}
	end, err := o.encoder.End()
	if err != nil {
		return cas.File{}, err
	}
	if _, err := o.writer.Write(end); err != nil {
		return cas.File{}, err
	}
	ref, err := o.writer.Close()
	if err != nil {
		return cas.File{}, err
	}
	if o.key != "" {
		_ = o.store.Delete(ctx, o.key) // On failure, it is deleted with the run.
	}
	return cas.File{Name: o.name, Bytes: ref.Bytes, Digest: ref.Digest}, nil
}
