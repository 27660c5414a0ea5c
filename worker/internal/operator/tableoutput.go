package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
)

// tableOutput writes a step's output table to the blob store. After each section it saves a resume state, so that a
// replacement process continues from there and each record is written exactly once.
type tableOutput struct {
	name        string
	encoder     *dataloader.Encoder
	writer      *cas.Writer
	store       blob.Store
	key         string // blob key of the resume state; empty if the table is not resumable
	fingerprint string // identifies the table's inputs, so that stale resume states are ignored
}

// resumeState records how much of a table has been written. It is a stored format, so Fingerprint keeps the JSON key
// "purpose" for compatibility.
type resumeState struct {
	Fingerprint string          `json:"purpose"`
	Encoder     json.RawMessage `json:"encoder"`
	Writer      json.RawMessage `json:"writer"`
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

// newTableOutput starts a table, or resumes one with the same fingerprint that an earlier process of the step started.
// fingerprint must cover everything that determines the content; if it is empty, the table is not resumable.
func newTableOutput(ctx context.Context, step Step, name string, fields []dataloader.Field, markers model.Markers, fingerprint string) (*tableOutput, error) {
	o := &tableOutput{name: name, store: step.Store, fingerprint: fingerprint, writer: cas.New(step.Store).Writer(ctx)}
	var err error
	if o.encoder, err = dataloader.NewEncoder(name, fields, markers); err != nil {
		return nil, Permanent(err)
	}
	// Task IDs start with the run and the step. Keys under this prefix are deleted with the run.
	if id := strings.Split(step.Spec.GetTaskId(), "/"); fingerprint != "" && len(id) > 2 {
		o.key = path.Join("checkpoints", id[0], id[1], "output.json")
		switch err := o.resume(ctx, fields, markers); {
		case err == nil:
			step.Logger.Info("resuming the output table", "records", o.encoder.Records)
		case !errors.Is(err, blob.ErrNotFound): // ErrNotFound is the usual case: there is nothing to resume.
			step.Logger.Info("restarting the output table from the beginning", "reason", err)
		}
	}
	return o, nil
}

func (o *tableOutput) resume(ctx context.Context, fields []dataloader.Field, markers model.Markers) error {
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
	encoder, err := dataloader.NewEncoder(o.name, fields, markers)
	if err != nil {
		return err
	}
	if err := encoder.Restore(state.Encoder); err != nil {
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
