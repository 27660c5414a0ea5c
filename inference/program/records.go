package program

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// preparedReason is the Layout.NoNetwork of a module with a prepare method.
const preparedReason = "its prepare method runs in Python"

// rawRegion copies raw values to the program's memory, each preceded by its length.
func (p *Program) rawRegion(values []string) *plugin.Region {
	if len(values) == 0 {
		return nil
	}
	size := 0
	for _, value := range values {
		size += 4 + len(value)
	}
	place, buf := p.allocate(size)
	buf = buf[:0]
	for _, value := range values {
		buf = append(binary.LittleEndian.AppendUint32(buf, uint32(len(value))), value...)
	}
	return &place
}

// recordReply is the part of a response with which a module blames an error on a record.
type recordReply struct {
	plugin.Reply
	Record *int `json:"record"`
}

// blame wraps the error of a request with this many records in a *model.RecordError, if the response names a record.
func (r *recordReply) blame(err error, records int) error {
	if r.Record == nil || *r.Record < 0 || *r.Record >= records || !errors.As(err, new(*Fault)) {
		return err
	}
	return &model.RecordError{Record: *r.Record, Err: err}
}

// CheckProcessing returns a *Fault if a module has loaded other pretrained files than those that it was trained with.
func CheckProcessing(title string, trained, current *model.Layout) error {
	difference := trained.Processing.Difference(current.Processing)
	if difference == "" {
		return nil
	}
	return &Fault{title, fmt.Sprintf("the module differs from the one that was trained: %s; "+
		"make the earlier revision available to this node, or pin a revision in from_pretrained and train again", difference)}
}
